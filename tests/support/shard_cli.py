"""What the tests of `dabbawal shard` share."""

from nodes import Node, dabbawal
from scenes import says
from shard_cluster import Shard

LOW, HIGH = "{b}", "{a}"  # hash tags of the slots 3300 and 15495


def shard(*words, **options):
    """A shard among the words stands for its addresses."""
    return dabbawal("shard", *(getattr(word, "addresses", word) for word in words), **options)


def restore(shards, old, name, *options):
    """Returns the restored cluster, which has new addresses."""
    node = Node(shards.processes, name)
    says(dabbawal("restore", shards.archive_url(old.name), node.dir, "--go-on", *options), "dabbawal shard confirm")
    return Shard(old.name, [node.start()])
