"""Docker and compose as people call them, and waiting for what they bring about."""

import contextlib
import os
import pathlib
import subprocess

from harness import waiting

ROOT = pathlib.Path(__file__).resolve().parents[2]


def run(*command, within=90, fails=False, env=None):
    """What a command prints; it must succeed, or fail where `fails` says so; `None`: both are answers."""
    done = subprocess.run(command, cwd=ROOT, env={**os.environ, **(env or {})}, timeout=within,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    if fails is not None and (done.returncode != 0) != fails:
        raise AssertionError(f"{' '.join(command)} ended with {done.returncode}:\n{done.stdout[-3000:]}")
    return done.stdout


def docker(*arguments, **options):
    return run("docker", *arguments, **options)


def until(what, probe, within=90):
    """Waits for a condition. Commands may fail meanwhile."""
    waiting.until(what, probe, within, interval=0.2, tolerate=(AssertionError, ValueError, subprocess.TimeoutExpired))


@contextlib.contextmanager
def container(name, *arguments):
    """One of the image, for as long as this takes."""
    docker("rm", "--force", name, fails=None)
    docker("run", "--detach", "--name", name, *arguments)
    try:
        yield name
    except Exception as error:
        raise AssertionError(f"{error}\n{docker('logs', '--tail', '15', name)}") from error
    finally:
        docker("rm", "--force", "--volumes", name)


class Compose:
    """Compose files, by default docker-compose.yml, as a project of their own, with the variables of an `.env`."""

    def __init__(self, project, variables=os.devnull, files=("docker-compose.yml", "tests/compose/few-files.yml")):
        self.project = project
        self.options = ["--project-name", project, "--env-file", str(variables), *(f"--file={file}" for file in files)]

    def __call__(self, *arguments, **options):
        return docker("compose", *self.options, *arguments, **options)

    def up(self, *arguments, **options):
        """`up` with images that are there."""
        return self("up", "--detach", "--no-build", "--pull", "never", *arguments, **options)

    def remove(self):
        self("--profile", "*", "down", "--volumes", "--remove-orphans", "--timeout", "1")

    def container(self, service):
        return f"{self.project}-{service}-1"

    def logs(self):
        return self("logs", "--no-color", "--tail", "15", fails=None)
