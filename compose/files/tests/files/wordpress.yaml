version: '3.9'
services:
  wordpress:
    image: wordpress:6-apache
    ports:
      - "4080:80"
    restart: always
    environment:
      WORDPRESS_DB_HOST: db:3306
      WORDPRESS_DB_USER: wp
      WORDPRESS_DB_PASSWORD: ${WP_PASSWORD:-secret}
      WORDPRESS_TABLE_PREFIX: "wp_"
    volumes:
      - content:/var/www/html
    depends_on: [db]
  db:
    image: mysql:8.0
    command: '--default-authentication-plugin=mysql_native_password'
    restart: always
    environment:
      MYSQL_DATABASE: wordpress
      MYSQL_USER: wp
      MYSQL_PASSWORD: ${WP_PASSWORD:-secret}
      MYSQL_RANDOM_ROOT_PASSWORD: '1'
    volumes:
      - db:/var/lib/mysql
volumes:
  content:
  db:
