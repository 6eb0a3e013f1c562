services:
  wiki:
    image: ghcr.io/requarks/wiki:2
    environment: {DB_TYPE: postgres, DB_HOST: db, DB_PORT: 5432, DB_USER: wiki, DB_PASS: wiki, DB_NAME: wiki}
    ports: [ "3080:3000" ]
    deploy: {labels: {swarm.cronjob.enable: "true", swarm.cronjob.schedule: "0 3 * * *"}, replicas: 0}
  db:
    image: postgres:15-alpine
    environment: {POSTGRES_DB: wiki, POSTGRES_PASSWORD: wiki, POSTGRES_USER: wiki}
    logging: {driver: "none"}
    volumes: [ db:/var/lib/postgresql/data ]
volumes: {db: {labels: {keep: "forever"}}}
