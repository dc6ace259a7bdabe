"""The command generators of versus_sequences.py, one module for each data type. `g` is its Generator, and words are bytes.

A module defines:
  fill(g, key)   Returns commands that create a collection at a key that does not exist. g.size() chooses the number of elements.
  contents(key)  Returns commands that read the whole collection.
  command(g)     Returns one random command, which may then lose or gain a word. Or returns a list of commands, which run unchanged and
                 with nothing in between.
  COMPARE        Maps a command name to a function (command, redis, ours, earlier) that returns whether two replies are equivalent. It
                 is called only if they differ and neither is an error. `earlier` lists the commands that have run before, each as
                 (command, our reply), so a random reply can be checked against the contents that were read just before it.
  PEER           Optional. It is "valkey" if versus.py must compare these commands with Valkey instead of Redis 7.0.

versus_sequences.py adds pipelines, transactions, scripts, keys of other types, and the commands that work on any key.
"""
