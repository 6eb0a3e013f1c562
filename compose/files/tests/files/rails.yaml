version: "3.9"
services:
  web:
    image: example/rails
    command: ["bin/rails", "server", "-b", "0.0.0.0"]
    environment:
      RAILS_ENV: production
      RAILS_LOG_TO_STDOUT: 1
      RAILS_MASTER_KEY:
      RACK_TIMEOUT: 15.5
    working_dir: /app
    tty: true
    stdin_open: true
    ports: ["3000"]
  sidekiq:
    image: example/rails
    command: bundle exec sidekiq
    environment:
      - RAILS_ENV=production
      - HOME
    deploy:
      restart_policy:
        condition: on-failure
        max_attempts: 3
