"""zkpy: a coordination server for the clients of ZooKeeper, etcd and Consul."""

__version__ = "0.5.0"
