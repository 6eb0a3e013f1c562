services:
  smallest:
    image: busybox
  none:
    image: busybox:1.36
    command: []
    entrypoint: ""
    environment: {}
    labels: []
    volumes: []
    networks: []
    ports: []
    deploy:
