"""A published repository on the clients of one Debian release: which packages are tried, and with which suites."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from openssi_build import client_files
from openssi_build.project import Project
from openssi_build.repository import plan
from openssi_build.repository.formats import own_stanzas
from openssi_build.upstream import apt, chroot
from openssi_build.upstream.chroot_base import make_chroot_base
from openssi_build.verify.apt_clients import AptClient, ClientTrial, try_client

# More packages of ours than this are only resolved, not really installed.
_INSTALLED = 20

Stanzas = Mapping[tuple[str, str, str], bytes]  # by name, version, architecture


def newest_versions(packages: Stanzas, architecture: str) -> dict[str, bytes]:
    """Return the stanza of the newest version of each package that installs on ``architecture``."""
    by_name: dict[str, list[bytes]] = {}
    for (name, _, package_architecture), stanza in packages.items():
        if package_architecture in ("all", architecture):
            by_name.setdefault(name, []).append(stanza)
    return {name: plan.sort_by_version(stanzas)[-1] for name, stanzas in sorted(by_name.items())}


def choose_leaf(stanzas: Mapping[str, bytes]) -> str | None:
    """Return a package without dependencies: a keyring package if there is one, else the smallest; None if there is none."""
    names = [name for name, stanza in stanzas.items() if not _has_dependencies(stanza)]
    names.sort(key=lambda name: (not name.endswith("-keyring"), int(own_stanzas.stanza_value(stanzas[name], b"Size"))))
    return names[0] if names else None


def _has_dependencies(stanza: bytes) -> bool:
    return any(own_stanzas.stanza_value(stanza, name) for name in (b"Depends", b"Pre-Depends"))


def try_suite(
    debian_suite: str, uri: str, keys: bytes, project: Project, packages: Stanzas, others: Mapping[str, Stanzas]
) -> list[str]:
    """Try the repository with the apt of ``debian_suite``, print the passed checks, and return the faults.

    ``packages`` are those of its first suite, ``others`` those of each further one. Debian is a source only for the repository's
    own suite.
    """
    repository, say = project.settings.repository, project.say
    debian = debian_suite == repository.suite
    stanzas = newest_versions(packages, project.architecture)
    leaf = choose_leaf(stanzas)
    if leaf is None:
        say(f"Debian {debian_suite}: not tried: every package depends on others")
        return []
    versions = {name: own_stanzas.stanza_value(stanza, b"Version").decode() for name, stanza in stanzas.items()}
    install = _own_packages(project.apt(), versions) if debian else []
    preferences = client_files.render_preferences(repository)
    first = ClientTrial(uri, repository.suite, repository.component, keys, preferences, versions, leaf, install)
    tarball = make_chroot_base(project.cache, debian_suite, architecture=project.architecture, mirror=project.mirror)
    faults = []
    with chroot.Chroot(tarball, confined=True) as session:
        client = AptClient(session, debian=debian)
        for trial in (*_further_trials(uri, keys, project, others), first):  # it leaves the client without a network
            problems, passed = try_client(client, trial)
            faults += [f"Debian {debian_suite}: {fault}" for fault in problems]
            for line in passed:
                say(f"Debian {debian_suite}: {line}")
    return faults


def _further_trials(uri: str, keys: bytes, project: Project, others: Mapping[str, Stanzas]) -> Iterator[ClientTrial]:
    """Yield the trial of each suite beside the first one that has a package without dependencies."""
    repository = project.settings.repository
    for suite in repository.suites[1:]:
        if leaf := choose_leaf(newest_versions(others.get(suite.codename, {}), project.architecture)):
            preferences = client_files.render_preferences(repository, suite)
            components = " ".join(suite.components)
            yield ClientTrial(uri, suite.codename, components, keys, preferences, {}, leaf, further=True)


def _own_packages(debian: apt.Apt, versions: Mapping[str, str]) -> list[str]:
    """Return the packages that Debian does not have in the same version, none if there are too many."""
    if len(versions) > _INSTALLED:
        return []
    return [
        name
        for name, version in versions.items()
        if version not in {candidate.version for candidate in debian.versions(name)}
    ]
