"""The Dockerfile instructions of each image whose root file system setup.sh builds."""

from pathlib import Path

ARCHIVES = Path(__file__).resolve().parents[3] / "target/tools/projects"
ENTRYPOINT = 'ENTRYPOINT ["/usr/local/bin/entrypoint.sh"]'

INSTRUCTIONS = {
    "mariadb": [ENTRYPOINT, 'CMD ["mariadbd"]', "VOLUME /var/lib/mysql"],
    "wordpress": ['CMD ["apache2", "-DFOREGROUND"]', "STOPSIGNAL SIGWINCH"],
    "postgres": [
        ENTRYPOINT,
        'CMD ["postgres"]',
        "ENV PGDATA=/var/lib/postgresql/data",
        "VOLUME /var/lib/postgresql/data",
        "STOPSIGNAL SIGINT",
    ],
    "django": ["USER app"],
    "redis": ['CMD ["redis-server"]', "WORKDIR /data", "VOLUME /data"],
    "rabbitmq": [
        ENTRYPOINT,
        'CMD ["/usr/lib/rabbitmq/bin/rabbitmq-server"]',
        "ENV HOME=/var/lib/rabbitmq",
        # Erlang's schedulers otherwise spin while they are idle.
        'ENV ERL_FLAGS="+fnu +sbwt none +sbwtdcpu none +sbwtdio none"',
        "VOLUME /var/lib/rabbitmq",
    ],
    "isso": ['CMD ["gunicorn", "--bind", ":8080", "--preload", "isso.run"]', "EXPOSE 8080"],
    "traefik": ['ENTRYPOINT ["traefik"]'],
}
