x-django: &django
  image: registry.example.com/shop/web:${TAG:-latest}
  environment:
    DJANGO_SETTINGS_MODULE: shop.settings
    DATABASE_URL: postgres://shop@db/shop
  secrets:
    - django_key
services:
  web:
    <<: *django
    command: gunicorn shop.wsgi --bind 0.0.0.0:8000 --workers 4 --access-logfile '-'
    ports: ["10000:8000"]
    deploy:
      replicas: 4
      update_config:
        parallelism: 2
        order: start-first
        delay: 10s
  worker:
    <<: *django
    command: celery -A shop worker -l info -Q 'default,mail'
    stop_grace_period: 5m
  beat:
    <<: *django
    command: celery -A shop beat
  db:
    image: postgis/postgis:16-3.4
    volumes: [db:/var/lib/postgresql/data]
volumes: {db: }
secrets:
  django_key:
    external: true
