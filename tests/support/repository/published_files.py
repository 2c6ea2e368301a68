"""The files at the target of a publish: those that are brought there, and those that others have put there."""

from __future__ import annotations

from openssi_build.publish.publisher import PublishResult, publish_tree
from openssi_build.publish.targets.base import LOCK
from support.repository.publishing import End, SignedRepository


def bring(site: SignedRepository, end: End, **options: object) -> PublishResult:
    """Publish ``site`` to the target, with the ``options`` of publish_tree()."""
    with end.open() as target:
        return publish_tree(site.repo, target, site.settings, **options)  # type: ignore[arg-type]


def add_with_page(site: SignedRepository, name: str, version: str) -> None:
    """Publish one more package here, with the page for people."""
    site.add(name, version)
    (site.repo / "index.html").write_text(f"{name} {version}")


def place(end: End, files: dict[str, bytes]) -> None:
    """Put files of somebody else on the target."""
    top = end.directory()
    for path, content in files.items():
        if top:
            (top / path).parent.mkdir(parents=True, exist_ok=True)
            (top / path).write_bytes(content)
        else:
            client, bucket, prefix = end.bucket()
            client.put_object(Bucket=bucket, Key=f"{prefix}/{path}", Body=content)
            client.close()


def contents(end: End) -> dict[str, bytes]:
    """Return all files, links and empty directories of the target but its lock, also hidden ones."""
    if top := end.directory():
        return {
            str(path.relative_to(top)): b"link " + bytes(path.readlink()) if path.is_symlink()
            else b"directory" if path.is_dir() else path.read_bytes()
            for path in top.rglob("*")
            if path.name != LOCK and not (path.is_dir() and not path.is_symlink() and any(path.iterdir()))
        }  # fmt: skip
    client, bucket, prefix = end.bucket()
    keys = [row["Key"] for row in client.list_objects_v2(Bucket=bucket).get("Contents", [])]
    found = {
        key.removeprefix(f"{prefix}/"): client.get_object(Bucket=bucket, Key=key)["Body"].read()
        for key in keys
        if not key.endswith((LOCK, ".publish.clock"))
    }
    client.close()
    return found
