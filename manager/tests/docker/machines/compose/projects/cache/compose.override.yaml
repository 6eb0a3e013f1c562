services:
  redis:
    env_file: redis.env
    environment:
      RELEASE: ${RELEASE}
