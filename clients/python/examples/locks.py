"""Uses conditional writes to claim a unique name, and a lock to run work in one process at a time.

Requires a linearizable bucket: npm start -- --set 'buckets=[{name: locks, conflict_policy: linearizable}]'

python examples/locks.py [HOST:PORT ...]
"""

import sys

from kindred import Client, Found, Lock, NotApplied

BUCKET, NAME = "locks", "name/captain"


def main(endpoints: list[str]) -> None:
    with Client(endpoints) as client:
        # Claim a unique name. Only one of the puts succeeds.
        for person in ("Ann", "Ben"):
            match client.put_if_absent(BUCKET, NAME, person, return_current=True):
                case NotApplied(current=Found(value)):
                    print(f"{person} lost to", value.data.decode())
                case _:
                    print(person, "is captain")

        # This write fails if another client has written the key since the read.
        seen = client.get(BUCKET, NAME).revision
        print("transferred:", bool(client.compare_and_set(BUCKET, NAME, "Ben", revision=seen)))

        # The lock expires 10 seconds after its holder dies. To elect a leader, hold a lock while leading.
        with client.lock(BUCKET, "reports") as lock:
            work(lock)


def work(lock: Lock) -> None:
    """A real job would send the fencing token to the protected resource, which rejects stale tokens."""
    if not lock.lost.is_set():
        print("has a fencing token:", lock.token > 0)


if __name__ == "__main__":
    main(sys.argv[1:] or ["127.0.0.1:7400"])
