services:
  db:
    image: projects/mariadb:1
    restart: always
    environment:
      MARIADB_DATABASE: wordpress
      MARIADB_USER: wordpress
      MARIADB_PASSWORD: example
      RELEASE: ${RELEASE:-1}
    volumes:
      - db:/var/lib/mysql
    healthcheck:
      test: mariadb -h 127.0.0.1 -u "$$MARIADB_USER" -p"$$MARIADB_PASSWORD" -e 'SELECT 1'
      interval: 3s
      retries: 30

  wordpress:
    image: projects/wordpress:1
    restart: always
    depends_on:
      db: {condition: service_healthy}
    ports:
      - "8081:80"
    environment:
      WORDPRESS_DB_HOST: db
      WORDPRESS_DB_NAME: wordpress
      WORDPRESS_DB_USER: wordpress
      WORDPRESS_DB_PASSWORD: example
      RELEASE: ${RELEASE:-1}
    volumes:
      - ./uploads:/usr/share/wordpress/wp-content/uploads

volumes:
  db:
