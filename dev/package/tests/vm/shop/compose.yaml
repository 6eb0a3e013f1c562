services:
  web:
    build: .
    restart: always
    stop_signal: SIGKILL
    ports: ["8080:80"]
    volumes: [data:/www/data]
    labels:
      skep.volume-backup: stop
volumes:
  data:
