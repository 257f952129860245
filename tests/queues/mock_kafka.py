"""Runs librdkafka's mock cluster on loopback, with three brokers and the topic `s3`, for the tests of events.

It prints the bootstrap servers, and then answers each line of its input with one line of JSON:
`down` and `up` switch all brokers, `lead PARTITION BROKER` sets a leader (-1 is none), and `read [PARTITION…]` lists
the records of the topic.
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


def read(servers, partitions):
    settings = {"bootstrap.servers": servers, "group.id": "test", "enable.partition.eof": True, "fetch.wait.max.ms": 10}
    consumer = Consumer(settings | {"enable.auto.commit": False, "enable.metrics.push": False, "check.crcs": True})
    consumer.assign([TopicPartition(TOPIC, partition, OFFSET_BEGINNING) for partition in partitions])
    records, ended = [], set()
    while len(ended) < len(partitions):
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
    for command, *numbers in map(str.split, sys.stdin):
        numbers = [int(number) for number in numbers]
        if command == "read":
            result = read(cluster.servers, numbers or range(PARTITIONS))
        elif command == "lead":
            result = cluster.call("partition_set_leader", TOPIC.encode(), *numbers)
        else:
            result = cluster.call(f"broker_set_{command}", EVERY_BROKER)
        print(json.dumps(result), flush=True)


if __name__ == "__main__":
    main()
