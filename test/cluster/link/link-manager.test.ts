import assert from 'node:assert/strict';
import { sleep } from '../../../src/base/time/waiting.ts';
import { addressToText } from '../../../src/base/address.ts';
import { must } from '../../../src/base/assert.ts';
import { emptyBytes } from '../../../src/base/bytes.ts';
import { ClusterError } from '../../../src/base/errors.ts';
import { SeededRandom } from '../../../src/base/random.ts';
import { bytesToText, textToBytes } from '../../../src/base/text.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import type { Connection, Connections } from '../../../src/io/transport/connections.ts';
import { UnreadBytes } from '../../../src/io/transport/unread-bytes.ts';
import type { Stream } from '../../../src/cluster/link/api.ts';
import { GuestLinks } from '../../../src/cluster/link/guest-links.ts';
import { createOwnEngine, type EngineFactory } from '../../../src/cluster/link/link-engine.ts';
import { type GivenLinkOptions, resolveLinkOptions } from '../../../src/cluster/link/link-options.ts';
import { encodeSetup } from '../../../src/cluster/link/machine/setup.ts';
import { RecordingSink, createRequest } from '../../testing/conformance/link-pair.ts';
import { memoryMember } from '../../testing/memory-membership.ts';
import { SimNetwork } from '../../../src/testing/sim-network.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { CountedMetrics } from '../../testing/counted-metrics.ts';
import { introduce, type LinkNode, LinkWorld, makeNode, TestSecrets } from './link-world.ts';

const keyA = textToBytes('a key of thirty-two bytes, first');
const keyB = textToBytes('a key of thirty-two bytes, other');

describe('link manager', () => {
  it('opens one link for each pair of members', async () => {
    const world = new LinkWorld();
    const nodes: LinkNode[] = [];
    for (const name of ['a', 'b', 'c', 'd']) nodes.push(await world.add(name));
    meet(nodes);
    await world.until(() => nodes.every((node) => node.links.links().length === 3));
    await world.run(5000);
    for (const node of nodes) {
      assert.equal(node.links.links().length, 3);
      assert.equal(node.events.filter((event) => event.startsWith('up')).length, 3);
      assert.equal(node.events.filter((event) => event.startsWith('down')).length, 0);
    }
    const dials = nodes.reduce((sum, node) => sum + node.connections.dialed.length, 0);
    assert.equal(dials, 6, 'the larger name yields, so no pair dialled twice');
    await world.stop();
  });

  it('closes no link between nodes to make space for clients', async () => {
    const world = new LinkWorld();
    world.unread = new UnreadBytes(0);
    const nodes = [await world.add('a'), await world.add('b')];
    meet(nodes);
    await world.until(() => nodes.every((node) => node.links.links().length === 1));
    const calls = nodes.map((node) => {
      node.links.serve('rpc', ({ stream }) => {
        stream.nextAndComplete(emptyBytes, new Uint8Array(1_000_000));
        return new RecordingSink();
      });
      const sink = new RecordingSink();
      node.links.links()[0]?.open(createRequest({ interaction: 'response' }), sink);
      return sink;
    });
    await world.until(() => calls.every((sink) => sink.isOver));
    assert.deepEqual(
      nodes.map(({ events }) => events),
      [['up b@1'], ['up a@1']],
    );
    await world.stop();
  });

  it('keeps one link when both nodes dial concurrently, for any delays', async () => {
    let raced = 0;
    for (let seed = 1; seed <= 24; seed += 1) {
      const simulator = new Simulator({ seed });
      const network = new SimNetwork(simulator);
      network.faults.setEverywhere({ delayMinMs: 0, delayMaxMs: 40, chunkBytesMax: 50 });
      const options = { dialYieldMs: 0, redialMinMs: 20 };
      const left = await simNode(network, 'a', '10.0.0.1', options);
      const right = await simNode(network, 'b', '10.0.0.2', options);
      introduce(left, right);
      const both = (): boolean => left.links.findLink('b') !== undefined && right.links.findLink('a') !== undefined;
      assert.ok(await simulator.runUntil(both, 20_000), `seed ${seed}: no link`);
      // A replaced link has 10 s to drain, and a dial that lost may be retried within them.
      await simulator.runAsync(12_000);
      assert.deepEqual([left.events, right.events], [['up b@1'], ['up a@1']], `seed ${seed}`);
      const calls = [left, right].map((node) => {
        node.links.serve('rpc', (incoming) => {
          incoming.stream.nextAndComplete(emptyBytes, emptyBytes);
          return new RecordingSink();
        });
        const sink = new RecordingSink();
        node.links.links()[0]?.open(createRequest({ interaction: 'response' }), sink);
        return sink;
      });
      assert.ok(await simulator.runUntil(() => calls.every((sink) => sink.isOver), 1000), `seed ${seed}`);
      raced += left.connections.dialed.length + right.connections.dialed.length > 1 ? 1 : 0;
    }
    assert.ok(raced > 5, `${raced} of 24 runs had two dials`);
  });

  it('redials a lost peer, and backs off while it is unreachable', async () => {
    const world = new LinkWorld();
    const left = await world.add('a');
    const right = await world.add('b');
    introduce(left, right);
    await world.until(() => left.links.findLink('b') !== undefined && right.links.findLink('a') !== undefined);
    await world.run(20_000);
    must(left.connections.dialed[0], 'a connection').destroy();
    await world.until(() => left.events.length === 3 && right.events.length === 3);
    assert.deepEqual(left.events, ['up b@1', 'down b@1 closed', 'up b@1']);
    assert.deepEqual(right.events, ['up a@1', 'down a@1 reset', 'up a@1']);
    // No program listens there now.
    left.connections.isCut = true;
    right.connections.isCut = true;
    for (const node of world.nodes) for (const connection of node.connections.dialed) connection.destroy();
    const before = left.metrics.sum('scalebus_link_events_total');
    await world.run(60_000);
    const dials = [...left.metrics.values].find(([key]) => key.includes('"dialed"'))?.[1] ?? 0;
    assert.ok(dials > 5 && dials < 25, `${dials} dials in a minute (${before})`);
    assert.ok(left.membership.evidence.some(({ kind }) => kind === 'refused'));
    left.connections.isCut = false;
    await world.until(() => left.links.findLink('b') !== undefined);
    await world.stop();
  });

  it('doubles the wait between dials up to its maximum, with jitter', async () => {
    const simulator = new Simulator({ seed: 1 });
    const waitsOf = async (epoch: number): Promise<readonly number[]> => {
      const dialedAt: number[] = [];
      const nobody: Connections = {
        listen: () => assert.fail('nobody listens'),
        dial: () => {
          dialedAt.push(simulator.now());
          return Promise.reject(new ClusterError('unavailable', 'nobody is there', { details: 'refused' }));
        },
      };
      const address = { host: '10.0.0.1', port: 7000 };
      // The epoch is part of the seed of a node's random numbers here.
      const node = makeNode({ name: 'a', epoch, address, clock: simulator, connections: nobody });
      node.membership.update('joined', memoryMember({ name: 'b', epoch: 1 }, '10.0.0.2:7000'));
      await simulator.runAsync(400_000);
      await simulator.settle(node.links.stop(0), 10_000);
      return dialedAt.slice(1).map((at, index) => at - (dialedAt[index] ?? 0));
    };
    const [one, other] = [await waitsOf(1), await waitsOf(2)];
    for (const waits of [one, other]) {
      const shares = waits.map((waitMs, index) => waitMs / Math.min(10_000, 100 * 2 ** (index + 1)));
      assert.ok(shares.length > 30, `${shares.length} dials`);
      const [least, most] = [Math.min(...shares), Math.max(...shares)];
      assert.ok(least >= 0.49 && least < 0.6 && most > 0.9 && most <= 1.001, `${least} to ${most}`);
    }
    const same = one.filter((waitMs, index) => Math.abs(waitMs - (other[index] ?? 0)) < 1);
    assert.ok(same.length < 3, `${same.length} waits are the same for two seeds`);
  });

  it('links only nodes with the cluster key, and accepts the old and the new key during rotation', async () => {
    const world = new LinkWorld();
    const left = await world.add('a', { keys: [keyA] });
    const right = await world.add('b', { keys: [keyB] });
    const rolling = await world.add('c', { keys: [keyB, keyA] });
    meet([left, right, rolling]);
    await world.run(20_000);
    assert.equal(left.links.findLink('b'), undefined);
    assert.equal(right.links.findLink('a'), undefined);
    assert.deepEqual(right.events, ['up c@1']);
    // c proves itself with the new key, which a does not know yet: a can dial c, but c cannot dial a.
    assert.deepEqual(left.events, ['up c@1']);
    const older = await world.add('d', { keys: [keyA, keyB] });
    meet([rolling, older]);
    await world.until(() => older.links.findLink('c') !== undefined);
    await world.stop();
  });

  it('replaces the link of an older epoch immediately', async () => {
    const world = new LinkWorld();
    const left = await world.add('a');
    const right = await world.add('b');
    introduce(left, right);
    await world.until(() => left.events.length === 1);
    const lost = new RecordingSink();
    left.links.findLink('b')?.open(createRequest({ interaction: 'stream' }), lost);
    const reborn = await world.add('b', {}, 2);
    reborn.membership.update('joined', memoryMember(left.links.self, left.links.self.address));
    await world.until(() => left.links.findLink('b')?.peer.epoch === 2);
    assert.deepEqual(left.events, ['up b@1', 'down b@1 replaced', 'up b@2']);
    await world.until(() => lost.isOver);
    // The older epoch cannot come back.
    await world.run(30_000);
    assert.equal(left.links.findLink('b')?.peer.epoch, 2);
    await world.stop();
  });

  it('replaces a link that is half-open', async () => {
    const simulator = new Simulator({ seed: 3 });
    const network = new SimNetwork(simulator);
    const left = await simNode(network, 'a', '10.0.0.1');
    const right = await simNode(network, 'b', '10.0.0.2');
    introduce(left, right);
    assert.ok(await simulator.runUntil(() => left.events.length === 1 && right.events.length === 1, 10_000));
    // b loses its connection without closing it. Its name is the larger one, so that its dial alone would lose.
    network.kill('10.0.0.2', 'silent');
    network.revive('10.0.0.2');
    const again = await simNode(network, 'b', '10.0.0.2');
    again.membership.update('joined', memoryMember(left.links.self, left.links.self.address));
    assert.ok(await simulator.runUntil(() => again.links.findLink('a') !== undefined, 10_000));
    assert.deepEqual(left.events, ['up b@1', 'down b@1 replaced', 'up b@1']);
  });

  it('refuses new calls as not executed while it stops, finishes running ones, and closes as left', async () => {
    const world = new LinkWorld();
    const left = await world.add('a');
    const right = await world.add('b');
    introduce(left, right);
    await world.until(() => left.events.length === 1 && right.events.length === 1);
    const running: Stream[] = [];
    right.links.serve('rpc', (incoming) => {
      running.push(incoming.stream);
      return new RecordingSink();
    });
    const link = must(left.links.findLink('b'), 'a link');
    const first = new RecordingSink();
    link.open(createRequest({ interaction: 'response' }), first);
    await world.until(() => running.length === 1);
    const stopped = right.links.stop(5000);
    const second = new RecordingSink();
    link.open(createRequest({ interaction: 'response' }), second);
    await world.until(() => second.isOver);
    assert.deepEqual(second.events, ['fail 0x202 this node is leaving']);
    assert.ok(!first.isOver);
    running[0]?.nextAndComplete(emptyBytes, textToBytes('done'));
    await world.simulator.settle(stopped, 1000);
    await world.until(() => left.events.length === 2);
    assert.deepEqual(first.events, ['next |done', 'complete']);
    assert.equal(left.events[1], 'down b@1 left');
    await right.links.stop(0);
    await world.stop();
  });

  it('stops waiting for calls after drainMs', async () => {
    const world = new LinkWorld();
    const left = await world.add('a');
    const right = await world.add('b');
    introduce(left, right);
    await world.until(() => left.events.length === 1 && right.events.length === 1);
    right.links.serve('rpc', () => new RecordingSink());
    const sink = new RecordingSink();
    left.links.findLink('b')?.open(createRequest({ interaction: 'response' }), sink);
    await world.run(10);
    const start = world.simulator.now();
    await world.simulator.settle(right.links.stop(3000), 10_000);
    assert.ok(world.simulator.now() - start >= 3000);
    await world.until(() => sink.isOver);
    assert.deepEqual(sink.events, ['lost left']);
    await world.stop();
  });

  it('closes the link of a member that failed', async () => {
    const world = new LinkWorld();
    const left = await world.add('a');
    const right = await world.add('b');
    introduce(left, right);
    await world.until(() => left.events.length === 1);
    left.membership.update('failed', memoryMember(right.links.self, right.links.self.address));
    await world.until(() => left.events.length === 2);
    assert.equal(left.events[1], 'down b@1 closed');
    await world.stop();
  });

  it('links to every member, even beyond linksMax, and warns once', async () => {
    const world = new LinkWorld();
    const hub = await world.add('hub', { linksMax: 5 });
    for (let count = 0; count < 20; count += 1) introduce(hub, await world.add(`n${count}`));
    await world.until(() => hub.links.links().length === 20);
    assert.deepEqual(world.warnings, [
      'hub: this cluster has more members than linksMax; this node still links to each of them',
    ]);
    await world.stop();
  });

  it('reports a live member that is unreachable, once a minute', async () => {
    const world = new LinkWorld();
    const [left, right] = [await world.add('a'), await world.add('b')];
    left.connections.isCut = true;
    right.connections.isCut = true;
    introduce(left, right);
    await world.run(10_000);
    assert.deepEqual(world.warnings, [], 'a restart takes seconds');
    await world.run(60_000);
    const expected = ['a: there is no link to a member b', 'b: there is no link to a member a'];
    assert.deepEqual(new Set(world.warnings), new Set(expected));
    assert.equal(world.warnings.length, 2);
    await world.stop();
  });

  it('reports a node with a different key', async () => {
    const world = new LinkWorld();
    introduce(await world.add('a', { keys: [keyA] }), await world.add('b', { keys: [keyB] }));
    await world.run(20_000);
    const expected = ['a: there is no link to a node b', 'b: there is no link to a node a'];
    assert.deepEqual(new Set(world.warnings), new Set(expected));
    await world.stop();
  });

  it('refuses guests beyond the limit, but no members', async () => {
    const world = new LinkWorld();
    const node = await world.add('a', { acceptedMax: 2, pendingHellosMax: 2, keys: [keyA] });
    const address = addressToText(node.address);
    const dial = (name: string): Promise<unknown> =>
      world.simulator.settle(newGuest(world, name, [keyA]).dial(address), 10_000);
    await dial('g1');
    await dial('g2');
    await assert.rejects(dial('g3'), { code: 'rejected' });
    for (let count = 0; count < 8; count += 1) introduce(node, await world.add(`n${count}`, { keys: [keyA] }));
    await world.until(() => node.links.links().length === 10);
    assert.deepEqual(world.warnings, ['a: a guest was refused a']);
    await world.stop();
  });

  it('uses a short-lived connection for an exchange with a node that has no link', async () => {
    const world = new LinkWorld();
    const left = await world.add('a', { keys: [keyA] });
    const right = await world.add('b', { keys: [keyA] });
    right.links.serve('swim', (incoming) => {
      incoming.stream.nextAndComplete(emptyBytes, textToBytes(`${incoming.stream.link.peer.name}!`));
      return new RecordingSink();
    });
    const answers: (string | undefined)[] = [];
    const ask = (name: string | undefined, address = addressToText(right.address)): void => {
      const exchange = { address, name, kind: 'swim', data: emptyBytes, timeoutMs: 2000 } as const;
      left.links.exchange(exchange, (answer) => answers.push(answer === undefined ? undefined : bytesToText(answer)));
    };
    ask(undefined);
    await world.until(() => answers.length === 1);
    ask('b');
    await world.until(() => answers.length === 2);
    ask('somebody else');
    await world.until(() => answers.length === 3);
    ask(undefined, '10.9.9.9:1');
    ask(undefined, 'no address at all');
    await world.until(() => answers.length === 5);
    assert.deepEqual(answers, ['a!', 'a!', undefined, undefined, undefined]);
    await world.run(1000);
    assert.deepEqual([...left.events, ...right.events], []);
    assert.equal(right.links.links().length, 0);
    await world.stop();
  });

  it('reports evidence about members, and received bytes at most once in a keep-alive period', async () => {
    const world = new LinkWorld();
    const left = await world.add('a', { keepAliveMs: 1000 });
    const right = await world.add('b', { keepAliveMs: 1000 });
    const heard: string[] = [];
    const report = left.membership.report.bind(left.membership);
    left.membership.report = (evidence) => {
      heard.push(evidence.kind);
      report(evidence);
    };
    introduce(left, right);
    await world.until(() => left.events.length === 1);
    heard.length = 0;
    await world.run(10_000);
    assert.ok(heard.length >= 8 && heard.length <= 11, `${heard.length} in ten periods`);
    right.connections.dialed[0]?.destroy();
    left.connections.dialed[0]?.destroy();
    await world.until(() => left.membership.evidence.length > 0);
    await world.stop();
  });
});

describe('liveness of a link', () => {
  const options = { keepAliveMs: 1000, lifetimeMs: 4000 };

  async function pair(
    seed: number,
    others: GivenLinkOptions = options,
  ): Promise<{ simulator: Simulator; network: SimNetwork; left: LinkNode; right: LinkNode }> {
    const simulator = new Simulator({ seed });
    const network = new SimNetwork(simulator);
    const left = await simNode(network, 'a', '10.0.0.1', options);
    const right = await simNode(network, 'b', '10.0.0.2', others);
    introduce(left, right);
    const both = (): boolean => left.links.findLink('b') !== undefined && right.links.findLink('a') !== undefined;
    assert.ok(await simulator.runUntil(both, 10_000));
    return { simulator, network, left, right };
  }

  it('needs one KEEPALIVE and one response per period, and one timer for all links of a node', async () => {
    const world = new LinkWorld();
    const asked: string[] = [];
    const names = ['a', 'b', 'c', 'd', 'e'];
    const nodes: LinkNode[] = [];
    for (const [index, name] of names.entries()) {
      const address = { host: `10.0.1.${index}`, port: 7000 };
      const { connections } = world.network.host(address.host);
      const createEngine: EngineFactory = (deps, engineOptions) => {
        const engine = createOwnEngine(deps, engineOptions);
        const keepAlive = engine.keepAlive.bind(engine);
        engine.keepAlive = () => {
          asked.push(`${name} ${world.simulator.now()}`);
          keepAlive();
        };
        return engine;
      };
      const node = makeNode({ name, address, clock: world.simulator, connections, options, createEngine });
      await world.simulator.settle(
        connections.listen(address, (connection) => node.links.accept(connection)),
        1000,
      );
      nodes.push(node);
    }
    meet(nodes);
    await world.until(() => nodes.every((node) => node.links.links().length === 4));
    await world.run(10_000);
    asked.length = 0;
    await world.run(100_000);
    const [pairs, periods] = [10, 100];
    assert.ok(asked.length >= pairs * (periods - 1) && asked.length <= pairs * (periods + 1), `${asked.length} asked`);
    assert.ok(new Set(asked).size <= names.length * (periods + 1), `${new Set(asked).size} wakings`);
    assert.ok(nodes.every((node) => node.links.links().length === 4));
    await world.stop();
  });

  it('ends as silent when no byte has arrived within the lifetime, and not before', async () => {
    const { simulator, network, left } = await pair(1);
    await simulator.runAsync(10_000);
    const start = simulator.now();
    network.faults.isolate('10.0.0.2');
    assert.ok(await simulator.runUntil(() => left.events.length === 2, 20_000));
    assert.equal(left.events[1], 'down b@1 silent');
    assert.ok(simulator.now() - start >= 3000 && simulator.now() - start <= 7000);
  });

  it('survives an event loop that is blocked for longer than the lifetime, at any moment', async () => {
    for (const phase of ['timer', 'io', 'immediate'] as const) {
      for (let seed = 1; seed <= 10; seed += 1) {
        const { simulator, network, left } = await pair(seed, { ...options, lifetimeMs: 8000 });
        // The other side would rightly close the link. It waits longer here, so that only our own decision is tested.
        await simulator.runAsync(seed * 137);
        network.machine('10.0.0.1').loop.stall(4900, phase);
        await simulator.runAsync(4900);
        network.machine('10.0.0.1').loop.stall(4900, phase);
        await simulator.runAsync(20_000);
        assert.deepEqual(left.events, ['up b@1'], `seed ${seed}, ${phase}`);
      }
    }
  });

  it('survives a blocked event loop whether or not bytes arrived meanwhile', async () => {
    for (const [phase, keepAliveMs] of [
      ['timer', 1000],
      ['io', 1000],
      ['immediate', 1000],
      ['immediate', 100_000],
    ] as const) {
      const simulator = new Simulator({ seed: 5 });
      const network = new SimNetwork(simulator);
      const left = await simNode(network, 'a', '10.0.0.1', options);
      const right = await simNode(network, 'b', '10.0.0.2', { keepAliveMs, lifetimeMs: 120_000 });
      introduce(left, right);
      assert.ok(await simulator.runUntil(() => left.events.length === 1 && right.events.length === 1, 10_000));
      network.machine('10.0.0.1').loop.stall(30_000, phase);
      await simulator.runAsync(60_000);
      assert.deepEqual(left.events, ['up b@1'], phase);
      assert.deepEqual(right.events, ['up a@1'], phase);
    }
  });
});

describe('connections before hello', () => {
  it('are closed when hello takes too long', async () => {
    const { world, node, dial } = await withRawClients();
    const silent = await dial();
    await world.until(() => silent.closed);
    assert.equal(world.simulator.now() >= 5000, true);
    assert.equal(silent.bytes, 0);
    assert.equal(node.links.links().length, 0);
    await world.stop();
  });

  it('cause no warning when they only connect and close, like the health checks of a load balancer', async () => {
    const { world, node, dial } = await withRawClients();
    for (const end of ['end', 'destroy'] as const) (await dial()).connection[end]();
    await world.run(20_000);
    assert.deepEqual(world.warnings, []);
    assert.equal(node.links.links().length, 0);
    await world.stop();
  });

  it('are limited in number, and the oldest silent one is evicted', async () => {
    const { world, node, dial } = await withRawClients({ pendingHellosMax: 3 });
    const all = [await dial(), await dial(), await dial(), await dial()];
    await world.run(100);
    assert.deepEqual(
      all.map((one) => one.closed),
      [true, false, false, false],
    );
    await world.simulator.settle(newGuest(world, 'g1', []).dial(addressToText(node.address)), 1000);
    assert.deepEqual(world.warnings, [`${node.name}: a port is full`]);
    await world.stop();
  });

  it('are closed for invalid bytes, with a response only where the protocol requires one', async () => {
    const { world, node, dial } = await withRawClients();
    for (const garbage of [
      [0],
      [0xff, 0xff, 0xff, 1, 2, 3],
      [0, 0, 1, 7],
      Array.from(textToBytes('GET / HTTP/1.1\r\n\r\n')),
    ]) {
      const one = await dial();
      one.connection.write(Uint8Array.from(garbage));
      await world.until(() => one.closed);
    }
    const left = await world.add('a');
    introduce(left, node);
    await world.until(() => left.events.length === 1);
    await world.stop();
  });

  it('are closed after too many bytes, even in small legal frames', async () => {
    const { world, node, dial } = await withRawClients();
    const one = await dial();
    // KEEPALIVE that wants no answer: 17 bytes with its length field.
    const keepAlive = [0, 0, 14, 0, 0, 0, 0, 0x0c, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    const some = Uint8Array.from(Array.from({ length: 241 }, () => keepAlive).flat());
    const setup = setupBytes('application/x.scalebus-link');
    one.connection.write(setup);
    let written = setup.length;
    while (written + some.length <= 65_536) {
      one.connection.write(some);
      written += some.length;
      await world.run(1);
    }
    assert.equal(one.closed, false, `${written} bytes are allowed`);
    one.connection.write(some);
    await world.run(5);
    assert.equal(one.closed, true, `${written + some.length} bytes are not`);
    assert.equal(node.links.links().length, 0);
    await world.stop();
  });

  it('may not open streams before hello', async () => {
    const { world, dial } = await withRawClients();
    const one = await dial();
    one.connection.write(
      Uint8Array.from([...setupBytes('application/x.scalebus-link'), 0, 0, 10, 0, 0, 0, 1, 0x11, 0, 0, 0, 1, 1]),
    );
    await world.until(() => one.bytes > 0);
    // ERROR REJECTED on stream 1.
    assert.deepEqual([...one.last.subarray(3, 13)], [0, 0, 0, 1, 0x2c, 0, 0, 0, 2, 2]);
    await world.stop();
  });
});

describe('guests', () => {
  it('call and are called without being members', async () => {
    const world = new LinkWorld();
    const node = await world.add('a', { keys: [keyA] });
    const guest = newGuest(world, 'cli', [keyA]);
    node.links.serve('rpc', (incoming) => {
      incoming.stream.nextAndComplete(emptyBytes, incoming.payload.data().slice());
      return new RecordingSink();
    });
    const link = await world.simulator.settle(guest.dial('10.0.0.1:7000'), 5000);
    const sink = new RecordingSink();
    link.open(createRequest({ interaction: 'response', data: textToBytes('hi') }), sink);
    await world.until(() => sink.isOver);
    assert.deepEqual(sink.events, ['next |hi', 'complete']);
    assert.deepEqual(node.events, ['up cli@1']);
    assert.equal(node.links.links()[0]?.peer.role, 'guest');
    await world.simulator.settle(guest.stop(), 1000);
    await world.until(() => node.events.length === 2);
    assert.equal(node.events[1], 'down cli@1 left');
    await world.stop();
  });

  it('settle running dials when they are stopped, and refuse later ones', async () => {
    const world = new LinkWorld();
    const { connections } = world.network.host('10.0.0.66');
    // Accepts connections and never answers.
    await world.simulator.settle(
      connections.listen({ host: '10.0.0.66', port: 1 }, () => undefined),
      1000,
    );
    const guest = newGuest(world, 'cli', []);
    const dialed = guest.dial('10.0.0.66:1');
    await world.run(10);
    const startedAt = world.simulator.now();
    await Promise.all([assert.rejects(dialed, { code: 'stopped' }), world.simulator.settle(guest.stop(), 1000)]);
    assert.ok(world.simulator.now() - startedAt < 10, 'without waiting for hello');
    await assert.rejects(guest.dial('10.0.0.66:1'), { code: 'stopped' });
    const answers: unknown[] = [];
    const exchange = {
      address: '10.0.0.66:1',
      name: undefined,
      kind: 'swim',
      data: emptyBytes,
      timeoutMs: 5000,
    } as const;
    guest.exchange(exchange, (answer) => answers.push(answer));
    await world.run(10);
    assert.deepEqual(answers, [undefined]);
  });

  it('are refused without the key, and under the name of a member', async () => {
    const world = new LinkWorld();
    const node = await world.add('a', { keys: [keyA] });
    node.membership.update('joined', memoryMember({ name: 'b', epoch: 1 }, '10.9.9.9:1'));
    const dial = (name: string, key: Uint8Array): Promise<unknown> =>
      world.simulator.settle(newGuest(world, name, [key]).dial('10.0.0.1:7000'), 9000);
    await assert.rejects(dial('cli', keyB), { code: 'unauthorized' });
    await assert.rejects(dial('b', keyA), { code: 'rejected' });
    await assert.rejects(dial('a', keyA), { code: 'rejected' });
    await assert.rejects(world.simulator.settle(newGuest(world, 'x', []).dial('10.0.0.77:7000'), 9000), {
      code: 'unavailable',
    });
    await world.stop();
  });
});

describe('RSocket clients', () => {
  it('are refused without the hook', async () => {
    const { world, dial } = await withRawClients();
    const one = await dial();
    one.connection.write(setupBytes('message/x.rsocket.composite-metadata.v0'));
    await world.until(() => one.closed);
    assert.deepEqual([...one.last.subarray(3, 13)], [0, 0, 0, 0, 0x2c, 0, 0, 0, 0, 3]);
    await world.stop();
  });

  it('wait for the hook without losing the data they sent', async () => {
    const names: string[] = [];
    const { world, node, dial } = await withRawClients({
      authenticate: (client) =>
        new Promise((resolve) => {
          names.push(client.metadataMime);
          world.simulator.setTimer((world.simulator.now() + 100) as never, () => resolve('browser-1'));
        }),
    });
    const forms: string[] = [];
    node.links.serve('rpc', (incoming) => {
      forms.push(`${incoming.metadataForm} ${incoming.stream.link.peer.role} ${bytesToText(incoming.payload.data())}`);
      incoming.stream.nextAndComplete(emptyBytes, textToBytes('yes'));
      return new RecordingSink();
    });
    const one = await dial();
    // REQUEST_RESPONSE on stream 1 with data "hey", in the same write as SETUP.
    const call = [0, 0, 9, 0, 0, 0, 1, 0x10, 0, 0x68, 0x65, 0x79];
    one.connection.write(Uint8Array.from([...setupBytes('message/x.rsocket.composite-metadata.v0'), ...call]));
    await world.until(() => one.bytes > 0);
    assert.deepEqual(forms, ['composite stock hey']);
    assert.deepEqual(node.events, ['up browser-1 #1@0']);
    assert.equal(bytesToText(one.last.subarray(9)), 'yes');
    await world.stop();
  });

  it('are closed by largest backlog first when their unread responses exceed the shared limit', async () => {
    const [names, length] = [['large', 'small'], 4_000_000];
    const unread = new UnreadBytes(2.5 * length);
    const { world, node, dial } = await withRawClients({ authenticate: async () => names.shift() }, unread);
    node.links.serve('rpc', ({ stream }) => {
      stream.nextAndComplete(emptyBytes, new Uint8Array(length));
      return new RecordingSink();
    });
    const [large, small] = [await dial(), await dial()];
    for (const [{ connection }, ids] of [
      [large, [1, 3]],
      [small, [1]],
    ] as const) {
      const before = unread.bytes;
      connection.pause();
      const calls = ids.flatMap((id) => [0, 0, 6, 0, 0, 0, id, 0x10, 0]);
      connection.write(Uint8Array.from([...setupBytes('message/x.rsocket.composite-metadata.v0'), ...calls]));
      await world.until(() => unread.bytes !== before);
    }
    small.connection.resume();
    await world.until(() => small.bytes > length && large.closed);
    assert.deepEqual([small.closed, unread.bytes], [false, 0]);
    await world.stop();
  });

  it('have their unread responses counted until the connection closes, even after they end the link', async () => {
    const unread = new UnreadBytes(Infinity);
    const { world, node, dial } = await withRawClients({ authenticate: async () => 'reader' }, unread);
    node.links.serve('rpc', ({ stream }) => {
      stream.nextAndComplete(emptyBytes, new Uint8Array(4_000_000));
      return new RecordingSink();
    });
    const ends: unknown[] = [];
    const { connection } = await dial();
    connection.pause();
    connection.write(
      Uint8Array.from([...setupBytes('message/x.rsocket.composite-metadata.v0'), 0, 0, 6, 0, 0, 0, 1, 0x10, 0]),
    );
    await world.until(() => unread.bytes > 0);
    node.links.listen((event) => ends.push(event));
    const connectionError = [0, 0, 10, 0, 0, 0, 0, 0x2c, 0, 0, 0, 1, 1];
    connection.write(Uint8Array.from(connectionError));
    await world.until(() => ends.length > 0);
    assert.ok(unread.bytes > 0);
    await world.until(() => unread.bytes === 0);
    await world.stop();
  });

  for (const [outcome, name, hookMs] of [
    ['are served', 'browser-1', 4000],
    ['are refused', undefined, 100],
    ['are closed at the deadline', 'browser-1', 60_000],
  ] as const) {
    it(`are not read beyond the limit of hello while the hook decides, and then ${outcome}`, async () => {
      const { world, node, dial } = await withRawClients({
        authenticate: () => sleep(world.simulator, hookMs).then(() => name),
      });
      const calls: number[] = [];
      node.links.serve('rpc', ({ payload }) => {
        calls.push(payload.data().reduce((sum, byte) => sum + byte, 0));
        return new RecordingSink();
      });
      const one = await dial();
      // REQUEST_RESPONSE with 131,072 bytes of data. The first one is in the same write as SETUP.
      const toCall = (id: number): Uint8Array =>
        Buffer.concat([Uint8Array.of(2, 0, 6, 0, 0, 0, id, 0x10, 0), Buffer.alloc(131_072, id)]);
      one.connection.write(Buffer.concat([setupBytes('message/x.rsocket.composite-metadata.v0'), toCall(1)]));
      const ids = Array.from({ length: 16 }, (_, at) => 2 * at + 1);
      for (const id of ids.slice(1)) one.connection.write(toCall(id));
      await world.run(50);
      assert.deepEqual([one.closed, calls, one.connection.bufferedBytes > 1_000_000], [false, [], true]);
      await world.run(5000);
      const isServed = outcome === 'are served';
      assert.deepEqual([one.closed, calls], [!isServed, isServed ? ids.map((id) => id * 131_072) : []]);
      if (name === undefined) assert.match(bytesToText(one.last), /not authenticated/);
      await world.stop();
    });
  }

  it('receive their pending responses after sending CONNECTION_CLOSE', async () => {
    const { world, node, dial } = await withRawClients({ authenticate: () => Promise.resolve('browser-1') });
    let call: Stream | undefined;
    node.links.serve('rpc', (incoming) => {
      call = incoming.stream;
      return new RecordingSink();
    });
    const one = await dial();
    const ask = [0, 0, 9, 0, 0, 0, 1, 0x10, 0, 0x68, 0x65, 0x79];
    const close = [0, 0, 10, 0, 0, 0, 0, 0x2c, 0, 0, 0, 1, 2];
    one.connection.write(Uint8Array.from([...setupBytes('message/x.rsocket.composite-metadata.v0'), ...ask, ...close]));
    await world.until(() => call !== undefined);
    await world.run(1000);
    assert.equal(one.closed, false);
    must(call, 'a call').nextAndComplete(emptyBytes, textToBytes('yes'));
    await world.until(() => one.closed);
    assert.equal(bytesToText(must(one.first, 'an answer').subarray(9, 12)), 'yes');
    await world.stop();
  });

  it('are refused when the hook denies them or fails', async () => {
    const hooks: readonly (() => Promise<string | undefined>)[] = [
      () => Promise.resolve(undefined),
      () => Promise.resolve(''),
      () => Promise.reject(new Error('down')),
      () => {
        throw new Error('bad token');
      },
      // A hook in JavaScript may answer anything.
      () => undefined as never,
      () => Promise.resolve({ name: 'x' } as never),
    ];
    for (const authenticate of hooks) {
      const { world, dial } = await withRawClients({ authenticate });
      const one = await dial();
      one.connection.write(setupBytes('message/x.rsocket.composite-metadata.v0'));
      await world.until(() => one.closed);
      assert.match(bytesToText(one.last), /not authenticated/);
      await world.stop();
    }
  });

  it('are refused under the name of this node, a member or a guest, whose links stay', async () => {
    let name = 'server';
    const { world, node, dial } = await withRawClients({ authenticate: () => Promise.resolve(name) });
    const member = await world.add('b');
    introduce(node, member);
    const guest = newGuest(world, 'cli', []);
    await world.simulator.settle(guest.dial('10.0.0.1:7000'), 5000);
    node.membership.update('joined', memoryMember({ name: 'far', epoch: 1 }, '10.9.9.8:1'));
    await world.until(() => node.links.findLink('b') !== undefined);
    const before = [...node.events];
    for (name of ['server', 'b', 'far', 'cli']) {
      const one = await dial();
      one.connection.write(setupBytes('message/x.rsocket.composite-metadata.v0'));
      await world.until(() => one.closed);
      assert.match(bytesToText(one.last), /the name is taken/);
    }
    assert.deepEqual(node.events, before);
    name = 'browser-1';
    const one = await dial();
    one.connection.write(setupBytes('message/x.rsocket.composite-metadata.v0'));
    await world.until(() => node.events.length > before.length);
    assert.deepEqual(node.events.slice(before.length), ['up browser-1 #7@0']);
    await world.simulator.settle(guest.stop(), 1000);
    await world.stop();
  });

  it('keep their link when a member with their name joins later', async () => {
    const { world, node, dial } = await withRawClients({ authenticate: () => Promise.resolve('b') });
    const one = await dial();
    one.connection.write(setupBytes('message/x.rsocket.composite-metadata.v0'));
    await world.until(() => node.events.length === 1);
    const member = await world.add('b');
    introduce(node, member);
    await world.until(() => node.links.findLink('b')?.peer.role === 'peer');
    assert.deepEqual(node.events, ['up b #1@0', 'up b@1']);
    await world.stop();
  });
});

function meet(nodes: readonly LinkNode[]): void {
  for (const [index, left] of nodes.entries()) for (const right of nodes.slice(index + 1)) introduce(left, right);
}

async function simNode(network: SimNetwork, name: string, host: string, options = {}): Promise<LinkNode> {
  const machine = network.machine(host);
  const address = { host, port: 7000 };
  const node = makeNode({ name, address, clock: machine.clock, connections: machine.connections, options });
  await network.simulator.settle(
    machine.connections.listen(address, (connection) => node.links.accept(connection)),
    1000,
  );
  return node;
}

/** The client's end of a connection that has not said hello. */
interface RawClient {
  readonly connection: Connection;
  closed: boolean;
  bytes: number;
  first: Uint8Array | undefined;
  last: Uint8Array;
}

/** One node, and a function that connects clients to it. */
async function withRawClients(
  options: GivenLinkOptions = {},
  unread = new UnreadBytes(Infinity),
): Promise<{
  world: LinkWorld;
  node: LinkNode;
  dial: () => Promise<RawClient>;
}> {
  const world = new LinkWorld();
  world.unread = unread;
  const node = await world.add('server', options);
  const dial = async (): Promise<RawClient> => {
    const { connections } = world.network.host('10.9.9.9');
    const connection = await world.simulator.settle(connections.dial(node.address, { timeoutMs: 1000 }), 2000);
    const client: RawClient = { connection, closed: false, bytes: 0, first: undefined, last: emptyBytes };
    connection.listen({
      onBytes: (bytes) => {
        client.bytes += bytes.length;
        client.last = bytes.slice();
        client.first ??= client.last;
      },
      onDrain: () => undefined,
      onClosed: () => {
        client.closed = true;
      },
    });
    return client;
  };
  return { world, node, dial };
}

function setupBytes(metadataMime: string): Uint8Array {
  const times = { keepAliveMs: 1000, lifetimeMs: 10_000 };
  return encodeSetup({ ...times, metadataMime, dataMime: 'application/json', metadata: emptyBytes, data: emptyBytes });
}

function newGuest(world: LinkWorld, name: string, keys: readonly Uint8Array[]): GuestLinks {
  return new GuestLinks(
    {
      self: { name, epoch: 1 },
      clock: world.simulator,
      secrets: new TestSecrets(new SeededRandom(7)),
      connections: world.network.host('10.8.8.8').connections,
      logger: silentLogger,
      metrics: new CountedMetrics(),
    },
    resolveLinkOptions({ keys }),
  );
}
