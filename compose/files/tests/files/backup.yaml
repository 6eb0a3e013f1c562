services:
  backup:
    image: restic/restic:0.17.0
    command: backup --tag nightly /data
    environment:
      RESTIC_REPOSITORY: s3:https://s3.example.com/backup
      RESTIC_PASSWORD_FILE: /run/secrets/restic
    secrets: [restic]
    volumes:
      - shop:/data:ro
    deploy:
      mode: replicated-job
      replicas: 2
      restart_policy:
        condition: on-failure
        max_attempts: 2
secrets:
  restic:
    file: ./data/password.txt
volumes:
  shop:
    external: true
    name: shop_data
