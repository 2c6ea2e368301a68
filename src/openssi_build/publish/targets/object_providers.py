"""Opening a bucket of each provider of object storage with obstore; credentials come from the environment."""

from __future__ import annotations

import configparser
import os
import socket
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, TypeAlias
from urllib.parse import urlsplit

from obstore.store import AzureStore, GCSStore, S3Store

from openssi.core.errors import Error
from openssi_build import settings

if TYPE_CHECKING:
    from obstore.store import ClientConfig, RetryConfig, S3Config

Store: TypeAlias = AzureStore | GCSStore | S3Store
# A [[publish]] table, a bucket, a prefix, and the seconds that one request may take.
OpenStore: TypeAlias = Callable[[settings.PublishSettings, str, str, int], Store]
_RETRY: RetryConfig = {"max_retries": 6, "retry_timeout": timedelta(minutes=3)}
_METADATA = "http://169.254.169.254"  # the metadata service of machines of Amazon


def open_amazon_store(table: settings.PublishSettings, bucket: str, prefix: str, timeout_s: int) -> Store:
    """Return a bucket of Amazon S3, or of the provider at ``endpoint``; raises Error if there are no credentials."""
    profile = _read_aws_profile()
    endpoint = table.endpoint or os.environ.get("AWS_ENDPOINT_URL_S3") or os.environ.get("AWS_ENDPOINT_URL")
    config: S3Config = {"checksum_algorithm": "SHA256"}
    if endpoint:
        config["aws_endpoint_url_s3"] = endpoint
    elif "." not in bucket:  # otherwise no certificate matches the host name
        config["virtual_hosted_style_request"] = True
    if region := table.region or _environment_region() or profile.get("region"):
        config["region"] = region
    if not _has_environment_credentials():
        if "aws_access_key_id" in profile:
            config["access_key_id"] = profile["aws_access_key_id"]
            config["secret_access_key"] = profile.get("aws_secret_access_key", "")
            if token := profile.get("aws_session_token"):
                config["session_token"] = token
        elif not _has_machine_credentials():
            raise Error(
                f"{table.name}: no credentials for {table.to}",
                hint="set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, see docs/publish-targets.md",
            )
    return S3Store(
        bucket, prefix=prefix, config=config, client_options=_client(endpoint, timeout_s), retry_config=_RETRY
    )


def open_google_store(table: settings.PublishSettings, bucket: str, prefix: str, timeout_s: int) -> Store:
    """Return a bucket of Google Cloud Storage."""
    _refuse_region(table)
    return GCSStore(
        bucket,
        prefix=prefix,
        config={"base_url": table.endpoint} if table.endpoint else {},
        client_options=_client(table.endpoint, timeout_s),
        retry_config=_RETRY,
    )


def open_azure_store(table: settings.PublishSettings, bucket: str, prefix: str, timeout_s: int) -> Store:
    """Return a container of the Azure storage account that AZURE_STORAGE_ACCOUNT_NAME names."""
    _refuse_region(table)
    return AzureStore(
        bucket,
        prefix=prefix,
        config={"endpoint": table.endpoint} if table.endpoint else {},
        client_options=_client(table.endpoint, timeout_s),
        retry_config=_RETRY,
    )


def _refuse_region(table: settings.PublishSettings) -> None:
    if table.region:
        raise Error(f"{table.name}: region = {table.region}: expected no region, only s3:// has one")


def _client(endpoint: str | None, timeout_s: int) -> ClientConfig:
    return {
        "allow_http": (endpoint or "").startswith("http://"),
        "connect_timeout": timedelta(seconds=20),
        "timeout": timedelta(seconds=timeout_s),
    }


def _environment_region() -> str | None:
    return os.environ.get("AWS_REGION") or os.environ.get("AWS_DEFAULT_REGION")


def _has_environment_credentials() -> bool:
    return bool(os.environ.get("AWS_ACCESS_KEY_ID") or os.environ.get("AWS_WEB_IDENTITY_TOKEN_FILE"))


def _has_machine_credentials() -> bool:
    """Return True in a container with a role, and on a machine whose metadata service accepts a connection within a second.

    Elsewhere that address does not answer, and obstore would repeat its request for minutes.
    """
    if any(os.environ.get(f"AWS_CONTAINER_CREDENTIALS_{kind}_URI") for kind in ("RELATIVE", "FULL")):
        return True
    url = urlsplit(os.environ.get("AWS_METADATA_ENDPOINT") or _METADATA)
    try:
        socket.create_connection((url.hostname or "", url.port or 80), timeout=1).close()
    except OSError:
        return False
    return True


def _read_aws_profile() -> dict[str, str]:
    """Return the options of the profile AWS_PROFILE (``default``) in ~/.aws/credentials and ~/.aws/config.

    obstore does not read these files. Raises Error if AWS_PROFILE is set and the profile is missing or has no keys: other
    sources of a profile (sso_session, role_arn, credential_process) are not supported.
    """
    name = os.environ.get("AWS_PROFILE") or "default"
    options: dict[str, str] = {}
    for variable, path, section in (
        ("AWS_CONFIG_FILE", "~/.aws/config", name if name == "default" else f"profile {name}"),
        ("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials", name),
    ):
        parser = configparser.RawConfigParser(strict=False)
        file = Path(os.environ.get(variable) or path).expanduser()
        try:
            parser.read(file)
        except (configparser.Error, UnicodeDecodeError) as problem:
            raise Error(f"{file}: {' '.join(str(problem).split())}") from None
        if parser.has_section(section):
            options |= dict(parser.items(section))
    if os.environ.get("AWS_PROFILE") and not _has_environment_credentials() and "aws_access_key_id" not in options:
        raise Error(
            f"AWS_PROFILE={name}: that profile has no aws_access_key_id in ~/.aws/credentials or ~/.aws/config",
            hint=f'eval "$(aws configure export-credentials --profile {name} --format env)", then run again',
        )
    return options
