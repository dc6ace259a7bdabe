"""The list of steps, and the order that a seed gives them.

A step is a function of the world, a region and a random generator. It starts on a healthy cluster, and ends every fault that it
has begun. It picks nodes by their roles, because timing decides which node has which role.
"""

import random

STEPS = {}


def step(function):
    STEPS[function.__name__.replace("_", "-")] = function
    return function


def schedule(seed, names):
    """Yields all names in a random order, again and again. The run starts on the last release if `upgrade` is among them."""
    rng, deck = random.Random(seed), sorted(set(names) - {"upgrade"})
    if "upgrade" in names:
        yield "upgrade"
    while deck:
        rng.shuffle(deck)
        yield from deck
