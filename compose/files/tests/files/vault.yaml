services:
  vault:
    image: hashicorp/vault:1.17
    cap_add:
      - IPC_LOCK
    command: server
    environment:
      VAULT_LOCAL_CONFIG: '{"storage": {"file": {"path": "/vault/file"}}, "listener": [{"tcp": {"address": "0.0.0.0:8200", "tls_disable": true}}], "ui": true}'
    ports:
      - "8200:8200"
    volumes:
      - type: volume
        source: vault
        target: /vault/file
    deploy:
      restart_policy:
        condition: none
volumes:
  vault:
