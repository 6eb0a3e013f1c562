x-logging:
  &default-logging
  driver: gelf
  options:
    gelf-address: udp://logs.example.com:12201
    tag: "{{.Name}}"
services:
  api:
    image: example/api:3
    logging: *default-logging
  quiet:
    image: example/quiet:3
    logging:
      driver: none
  sized:
    image: example/sized:3
    logging:
      driver: local
      options:
        max-size: 50m
        max-file: 5
