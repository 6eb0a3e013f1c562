services:
  iis:
    image: mcr.microsoft.com/windows/servercore/iis:windowsservercore-ltsc2022
    isolation: process
    credential_spec:
      file: webapp01.json
    volumes:
      - type: npipe
        source: \\.\pipe\docker_engine
        target: \\.\pipe\docker_engine
      - 'C:\data:C:\inetpub\logs'
    ports:
      - target: 80
        published: 23080
        mode: host
    deploy:
      endpoint_mode: dnsrr
      placement:
        constraints: [node.platform.os == windows]
