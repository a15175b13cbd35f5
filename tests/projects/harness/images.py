"""The Dockerfile instructions of each image whose root file system setup.sh builds."""

from pathlib import Path

ARCHIVES = Path(__file__).resolve().parents[3] / "target/tools/projects"
ENTRYPOINT = 'ENTRYPOINT ["/usr/local/bin/entrypoint.sh"]'


def database_instructions(engine: str, version: str) -> list[str]:
    """Those of the engine's official image."""
    if engine != "postgres":
        server = "mariadbd" if engine == "mariadb" else "mysqld"
        return [ENTRYPOINT, f'CMD ["{server}"]', f"ENV {engine.upper()}_VERSION={version}", "VOLUME /var/lib/mysql"]
    volume = "/var/lib/postgresql" if int(version) >= 18 else "/var/lib/postgresql/data"
    directory = f"{volume}/{version}/docker" if int(version) >= 18 else volume
    variables = [f"ENV PG_MAJOR={version}", f"ENV PGDATA={directory}"]
    return [ENTRYPOINT, 'CMD ["postgres"]', *variables, f"VOLUME {volume}", "STOPSIGNAL SIGINT"]


INSTRUCTIONS = {
    "mariadb": database_instructions("mariadb", "10.11.0"),
    "wordpress": ['CMD ["apache2", "-DFOREGROUND"]', "STOPSIGNAL SIGWINCH"],
    "postgres": database_instructions("postgres", "15"),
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
