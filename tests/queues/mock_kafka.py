"""Runs librdkafka's mock cluster on loopback, with three brokers and the topic `s3`, for `e2e/events_queues.rs`.

It prints the bootstrap servers, and then answers each line of its input with one line of JSON:
`down` and `up` switch all brokers, and `read` lists the records of the topic.
"""

import ctypes
import json
import sys
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, TopicPartition

BROKERS, TOPIC, PARTITIONS = 3, "s3", 4
EVERY_BROKER = -1


class MockCluster:
    """The Python package does not expose the mock's controls, so this calls the library that it has loaded."""

    def __init__(self):
        mapped = Path("/proc/self/maps").read_text().split()
        self.library = library = ctypes.CDLL(next(path for path in mapped if "/librdkafka" in path))
        library.rd_kafka_new.restype = library.rd_kafka_mock_cluster_new.restype = ctypes.c_void_p
        library.rd_kafka_mock_cluster_bootstraps.restype = ctypes.c_char_p
        owner = ctypes.c_void_p(library.rd_kafka_new(0, None, None, ctypes.c_size_t(0)))
        self.handle = ctypes.c_void_p(library.rd_kafka_mock_cluster_new(owner, BROKERS))
        self.servers = library.rd_kafka_mock_cluster_bootstraps(self.handle).decode()
        self.call("topic_create", TOPIC.encode(), PARTITIONS, BROKERS)

    def call(self, name, *arguments):
        error = getattr(self.library, f"rd_kafka_mock_{name}")(self.handle, *arguments)
        assert error == 0, f"{name} failed with {error}"


def read(servers):
    settings = {"bootstrap.servers": servers, "group.id": "test", "enable.partition.eof": True, "fetch.wait.max.ms": 10}
    consumer = Consumer(settings | {"enable.auto.commit": False, "enable.metrics.push": False, "check.crcs": True})
    consumer.assign([TopicPartition(TOPIC, partition, OFFSET_BEGINNING) for partition in range(PARTITIONS)])
    records, ended = [], set()
    while len(ended) < PARTITIONS:
        record = consumer.poll(30)
        assert record is not None, "the mock cluster does not respond"
        if not record.error():
            fields = {"id": dict(record.headers())["id"], "key": record.key(), "event": record.value()}
            records.append({name: value.decode() for name, value in fields.items()} | {"partition": record.partition()})
        elif record.error().code() == KafkaError._PARTITION_EOF:
            ended.add(record.partition())
        else:
            raise KafkaException(record.error())
    consumer.close()
    return records


def main():
    cluster = MockCluster()
    print(json.dumps(cluster.servers), flush=True)
    for command in map(str.strip, sys.stdin):
        result = read(cluster.servers) if command == "read" else cluster.call(f"broker_set_{command}", EVERY_BROKER)
        print(json.dumps(result), flush=True)


if __name__ == "__main__":
    main()
