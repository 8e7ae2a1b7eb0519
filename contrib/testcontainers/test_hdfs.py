"""Runs an HDFS cluster in a container. Build the image with `make image` in Redoubt's source."""

import getpass

import fsspec
import pytest
from testcontainers.core.container import DockerContainer
from testcontainers.core.wait_strategies import LogMessageWaitStrategy

PORT = 8021  # the external port, which serves the whole cluster


@pytest.fixture(scope="session")
def hdfs():
    container = (
        DockerContainer("redoubt")
        .with_command(f"fs minicluster --temp --bind 0.0.0.0 --external-port {PORT}")
        .with_env("HADOOP_USER_NAME", getpass.getuser())  # makes this user the superuser
        .with_exposed_ports(PORT)
        .waiting_for(LogMessageWaitStrategy("ready in"))
    )
    with container:
        # Docker has chosen a random port, to which the NameNode must direct its clients.
        host, port = container.get_container_host_ip(), int(container.get_exposed_port(PORT))
        status, output = container.exec(
            f"fs dfsadmin -fs hdfs://localhost:{PORT} -setPublicAddress {host}:{port}"
        )
        assert status == 0, output
        yield fsspec.filesystem("hdfs", host=host, port=port)


def test_greeting(hdfs):
    hdfs.pipe("/greeting", b"hello")
    assert hdfs.cat("/greeting") == b"hello"
