services:
  keycloak:
    image: quay.io/keycloak/keycloak:25.0
    command: start --optimized --http-enabled true --proxy-headers xforwarded
    environment: &db
      KC_DB: postgres
      KC_DB_URL: jdbc:postgresql://db/keycloak
      KC_DB_USERNAME: keycloak
      KC_DB_PASSWORD: keycloak
    labels:
      org.example.team: identity
      org.example.tier: 1
    extra_hosts:
      - "ldap.example.com:10.0.0.7"
      - "mail.example.com:[2001:db8::7]"
  db:
    image: postgres:16
    environment:
      POSTGRES_DB: keycloak
      POSTGRES_USER: keycloak
      POSTGRES_PASSWORD: keycloak
