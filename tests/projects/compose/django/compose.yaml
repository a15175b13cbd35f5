x-app: &app
  image: projects/django:1
  working_dir: /app
  environment:
    DJANGO_SETTINGS_MODULE: notes.settings
    POSTGRES_PASSWORD: example
    RELEASE: ${RELEASE:-1}
  volumes:
    - ./app:/app:ro

services:
  db:
    image: projects/postgres:1
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD: example
      RELEASE: ${RELEASE:-1}
    volumes:
      - db:/var/lib/postgresql/data
    healthcheck:
      test: [CMD, pg_isready, -h, db, -U, postgres]
      interval: 3s
      retries: 30

  migrate:
    <<: *app
    command: python3 -m django migrate
    depends_on:
      db: {condition: service_healthy}

  web:
    <<: *app
    command: [gunicorn, --bind, ":8000", "django.core.wsgi:get_wsgi_application()"]
    restart: unless-stopped
    ports:
      - "8082:8000"
    depends_on:
      migrate: {condition: service_completed_successfully}

  worker:
    <<: *app
    command: python3 -m notes.worker
    init: true
    restart: unless-stopped
    depends_on:
      migrate: {condition: service_completed_successfully}

volumes:
  db:
