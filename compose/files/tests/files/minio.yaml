services:
  minio:
    image: quay.io/minio/minio
    hostname: minio{{.Task.Slot}}
    command: server http://minio{1...4}/data --console-address ":9001"
    environment:
      MINIO_ROOT_USER_FILE: user
      MINIO_ROOT_PASSWORD_FILE: password
    secrets:
      - source: user
        target: user
      - source: password
        target: password
    ports:
      - "14000-14001:9000-9001"
    deploy:
      replicas: 4
      placement:
        max_replicas_per_node: 1
        constraints:
          - node.labels.minio==true
    volumes:
      - /srv/minio:/data
secrets:
  user:
    file: ./data/password.txt
  password:
    file: ./data/password.txt
