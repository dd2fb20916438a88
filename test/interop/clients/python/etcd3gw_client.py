"""Uses a cluster through etcd3gw, a client for the JSON API. See test/README.md.

etcd3gw connects to one member and resumes nothing by itself.
"""

import itertools
import os
import threading
import time

import etcd3gw
import requests
from etcd3gw.exceptions import Etcd3Exception

EVENTS = 9

members = [
    etcd3gw.client(host=host, port=int(port), timeout=5)
    for host, port in (endpoint.split(":") for endpoint in os.environ["ENDPOINTS"].split(","))
]


def on_any_member(call):
    """Calls `call` with a client for each member in turn until it succeeds."""
    for client in itertools.cycle(members):
        try:
            return call(client)
        except (Etcd3Exception, requests.RequestException) as error:
            print(error, flush=True)
            time.sleep(0.1)


def put_range_and_transaction(client):
    client.put("fruit/pear", "green")
    client.put("fruit/apple", "green")
    assert [value for value, _ in client.get_prefix("fruit/")] == [b"green", b"green"]
    assert client.replace("fruit/apple", "green", "red")
    assert client.get("fruit/apple") == [b"red"]


def lock(client):
    with client.lock("lock") as held:
        assert held.is_acquired()
        assert not client.lock("lock").acquire()
    assert not held.is_acquired()


def keep_alive(lease_id):
    while True:
        on_any_member(lambda client: etcd3gw.lease.Lease(lease_id, client).refresh())
        time.sleep(2)


def watch_and_lease():
    """Needs all events in order, and a lease that stays alive, although each member is killed once."""
    lease = members[0].lease(ttl=10)
    members[0].put("leased", "", lease=lease)
    _, leased = members[0].get("leased", metadata=True)[0]
    threading.Thread(target=keep_alive, args=[lease.id], daemon=True).start()

    print("watching", flush=True)
    revision = int(leased["mod_revision"]) + 1
    for number in range(1, EVENTS + 1):
        event = on_any_member(
            lambda client: client.watch_once("events/", range_end="events0", start_revision=revision, timeout=5)
        )
        assert event["kv"]["key"] == f"events/{number}".encode(), event
        revision = int(event["kv"]["mod_revision"]) + 1
    assert on_any_member(lambda client: client.get("leased")) == [b""], "the lease has expired"


put_range_and_transaction(members[0])
lock(members[1])
watch_and_lease()
