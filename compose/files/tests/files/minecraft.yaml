version: "3.8"
services:
  mc:
    image: itzg/minecraft-server
    tty: true
    stdin_open: true
    ports:
      - "25565:25565"
    environment:
      EULA: "TRUE"
      MEMORY: 4G
      DIFFICULTY: 3
      MOTD: "A §l§cserver§r\nwith two lines"
    volumes:
      - ~/minecraft:/data
    deploy:
      resources:
        limits:
          memory: "6442450944"
