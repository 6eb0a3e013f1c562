x-app: &app
  image: example/laravel:11
  env_file: ["data/app.env", "data/worker.env"]
  environment:
    APP_ENV: staging
    CACHE_PREFIX: ""
services:
  php:
    <<: *app
  horizon:
    <<: *app
    command: php artisan horizon
    stop_signal: SIGQUIT
  scheduler:
    <<: *app
    command: ["sh", "-c", "while :; do php artisan schedule:run; sleep 60; done"]
  nginx:
    image: nginx
    ports:
      - "10080:80"
    configs: [site]
configs:
  site: {file: data/nginx.conf}
