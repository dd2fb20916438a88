"""Uses a cluster through aetcd, a client for asyncio. See test/README.md.

aetcd connects to another member by itself, but does not resume watches.
"""

import asyncio
import os

import aetcd

EVENTS = 9


def connect():
    # gRPC tries these addresses in turn.
    host, port = f"ipv4:{os.environ['ENDPOINTS']}".rsplit(":", 1)
    return aetcd.Client(host=host, port=int(port), timeout=5)


async def insist(call):
    """Repeats `call` until it succeeds."""
    while True:
        try:
            return await call()
        except (aetcd.ClientError, OSError) as error:
            print(repr(error), flush=True)
            await asyncio.sleep(0.1)


async def put_range_and_transaction(client):
    await client.put(b"fruit/pear", b"green")
    await client.put(b"fruit/apple", b"green")
    assert [kv.key for kv in await client.get_prefix(b"fruit/")] == [b"fruit/apple", b"fruit/pear"]
    fruit = client.transactions
    succeeded, _ = await client.transaction(
        compare=[fruit.value(b"fruit/apple") == b"green"],
        success=[fruit.put(b"fruit/apple", b"red")],
        failure=[fruit.get(b"fruit/apple")],
    )
    assert succeeded


async def lock(client):
    async with client.lock(b"lock") as held:
        assert await held.is_acquired()
        assert not await client.lock(b"lock").acquire(timeout=0)
    assert not await held.is_acquired()


async def keep_alive(lease):
    while True:
        await insist(lease.refresh)
        await asyncio.sleep(2)


async def next_event(client, revision):
    watch = await client.watch_prefix(b"events/", start_revision=revision)
    async for event in watch:
        await watch.cancel()
        return event


async def watch_and_lease(client):
    """Needs all events in order, and a lease that stays alive, although each member is killed once."""
    lease = await client.lease(10)
    leased = await client.put(b"leased", b"", lease=lease)
    renewals = asyncio.create_task(keep_alive(lease))

    print("watching", flush=True)
    revision = leased.header.revision + 1
    for number in range(1, EVENTS + 1):
        event = await insist(lambda: next_event(client, revision))
        assert event.kv.key == f"events/{number}".encode(), event
        revision = event.kv.mod_revision + 1
    assert await insist(lambda: client.get(b"leased")), "the lease has expired"
    renewals.cancel()


async def main():
    async with connect() as client:
        await put_range_and_transaction(client)
        await lock(client)
        await watch_and_lease(client)


asyncio.run(main())
