"""Runs the commands of the manual's GitHub Actions and GitLab files, with nothing but a checkout and a token."""

import shlex

import yaml  # type: ignore[import-untyped]

from pages import first_block
from reader import Reader


def run_job(reader: Reader, name: str, host: str, token: str, commands: list[str]) -> None:
    reader.run(f"mkdir ~/{name} && cp -r . ~/{name}/checkout && rm ~/{name}/checkout/db_password.txt")
    reader.run(f"sed -i 's/to the shop/to {name}/' ~/{name}/checkout/web/app.py")
    variables = f"HOME=~/{name} SWARM_HOST={host} SWARM_TOKEN={token} DB_PASSWORD=$(cat db_password.txt)"
    script = shlex.quote("\n".join(["cd ~/checkout", *commands]))
    reader.run(f"{variables} SWARM_CLIENT_URL=https://files.example.com/client.tar.gz sh -ec {script}")
    reader.run(f"curl -sS https://shop.example.com/ | grep 'to {name}'")


def deploy_from_both(reader: Reader) -> None:
    settings = shlex.quote(first_block("ci", "Over TCP"))
    reader.run(f"echo {settings} | ssh root@host1 'cat > /etc/swarm/daemon.json && systemctl restart swarm'")
    token = reader.run(f"exec 2> /dev/null; {first_block('ci', 'Deploy from a pipeline')}").strip()
    # The package's binary stands in for the static client.
    reader.run("tar -C $WORLD/package/usr -c bin | gzip -1 > $WORLD/client.tar.gz")
    job = yaml.safe_load(first_block("ci", "GitHub Actions"))["jobs"]["deploy"]
    run_job(reader, "github", job["env"]["SWARM_HOST"], token, [step["run"] for step in job["steps"] if "run" in step])
    job = yaml.safe_load(first_block("ci", "GitLab CI"))["deploy"]
    run_job(reader, "gitlab", job["variables"]["SWARM_HOST"], token, job["script"])
