version: "3.8"

x-mariadb: &mariadb
  image: mariadb:11.4
  environment: &environment
    MARIADB_ROOT_PASSWORD_FILE: /run/secrets/root
    MARIADB_REPLICATION_USER: repl
  secrets:
    - source: root
      target: /run/secrets/root
      uid: "999"
      gid: "999"
      mode: 0400
  stop_grace_period: 1m30s

services:
  primary:
    <<: *mariadb
    command: ["--log-bin", "--server-id=1", "--innodb-buffer-pool-size=512M"]
    volumes:
      - primary:/var/lib/mysql
  replica:
    <<: *mariadb
    command: ["--server-id=2", "--read-only"]
    environment:
      <<: *environment
      MARIADB_MASTER_HOST: primary
    volumes:
      - replica:/var/lib/mysql
    depends_on:
      - primary

volumes:
  primary: {}
  replica: {}

secrets:
  root:
    file: data/password.txt
