services:
  registry:
    image: registry:2@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
    ports: ["18000:5000"]
    environment:
      REGISTRY_STORAGE_DELETE_ENABLED: "true"
      REGISTRY_HTTP_TLS_CERTIFICATE: /run/secrets/cert
      REGISTRY_HTTP_TLS_KEY: /run/secrets/key
    secrets:
      - cert
      - source: key
        mode: 256
    volumes:
      - type: bind
        source: ./registry
        target: /var/lib/registry
secrets:
  cert:
    file: ./data/password.txt
    labels: [expires=2030]
  key:
    file: ./data/password.txt
