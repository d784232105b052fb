"""Seeded values keep their values on their way through the JavaScript client."""

import random
from decimal import Decimal

from support.calls import create_topic
from support.processes import run_typescript

ECHO = """
    import { connect } from './src/client/index.ts';
    const [url, name, count] = process.argv.slice(2);
    const client = await connect(url);
    const [queue, copies] = await Promise.all([client.queue(name), client.queue(`${name}-copies`)]);
    let left = Number(count);
    await new Promise((resolve) => {
      queue.work(async (job) => {
        const value = await job.step('echo', () => job.value);
        await copies.enqueue({ value });
        return [value, await job.waitFor('again')];
      }, { onCompleted: () => --left === 0 && resolve() });
    });
    await client.drain();
"""

#: Doubles each integer by its value, and appends it as a bigint.
DOUBLE = """
    import { connect, json } from './src/client/index.ts';
    const [url, from, to] = process.argv.slice(2);
    const client = await connect(url);
    const doubled = [];
    for await (const { value } of client.topic(from, json()).subscribe({ from: 'earliest', to: 'tail' })) {
      doubled.push({ value: BigInt(value) * 2n });
    }
    await client.topic(to, json()).appendBatch(doubled);
    await client.close();
"""


def value_from(source, depth=3):
    scalars = [
        lambda: source.getrandbits(source.choice([8, 53, 54, 64, 128])) * source.choice([1, -1]),
        lambda: source.uniform(-1, 1) * 10.0 ** source.choice([-300, -7, 0, 9, 300]),
        lambda: "".join(source.choices(['"', "\\", ":", "é", "9007199254740993"], k=source.randrange(4))),
        lambda: source.choice([None, True, False]),
    ]
    collections = [
        lambda: [value_from(source, depth - 1) for _ in range(source.randrange(6))],
        lambda: {scalars[2]().replace("\\", "/"): value_from(source, depth - 1) for _ in range(source.randrange(6))},
    ]
    return source.choice(scalars + collections * depth)()


def test_values_return_unchanged_from_a_javascript_worker(node, client):
    source = random.Random(20270105)
    values = [[value_from(source), 2**63 + at] for at in range(40)]
    name = create_topic(client)
    queue = client.queue(name)
    jobs = [queue.enqueue(value).id for value in values]
    for job, value in zip(jobs, values, strict=True):
        queue.answer(job, question="again", value=value)
    run_typescript(ECHO, f"127.0.0.1:{node.ports['n1']}", name, str(len(values)))
    assert [queue.result(job) for job in jobs] == [[value, value] for value in values]
    copies = client.read(f"{name}-copies", follow=False)
    assert sorted((record.value for record in copies), key=lambda value: value[1]) == values


def test_javascript_computes_with_the_values_of_long_integers(node, client):
    source = random.Random(20270110)
    near = [2**bits + by for bits in (52, 53, 54, 63, 64) for by in range(-3, 4)]
    # A float with another value prints these digits.
    printed = [int(Decimal(repr(float(source.getrandbits(bits))))) for bits in range(54, 70) for _ in range(20)]
    integers = [sign * size for size in near + printed for sign in (1, -1)]
    given, doubled = create_topic(client), create_topic(client)
    client.append_batch(given, integers)
    run_typescript(DOUBLE, f"127.0.0.1:{node.ports['n1']}", given, doubled)
    assert [record.value for record in client.read(doubled, follow=False)] == [2 * each for each in integers]
