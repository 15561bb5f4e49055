import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { freePort } from '../../bench/harness/ports.ts';
import type { LinkEvent } from '../../src/cluster/link/api.ts';
import { type ClusterNode, createNode, type NodeOptions } from '../../src/index.ts';
import type { DatagramHandler, DatagramSocket } from '../../src/io/transport/datagrams.ts';
import { CertifiedGossip } from '../../src/node/certified-gossip.ts';
import { createNodeEnvironment, createOptionSources } from '../../src/node/node-environment.ts';
import { resolveNodeOptions } from '../../src/node/options/node-options.ts';

const pem = (name: string): string => readFileSync(new URL(`../fixtures/tls/${name}.pem`, import.meta.url), 'utf8');
const namesOf = (node: ClusterNode): string[] =>
  node
    .members()
    .map(({ name }) => name)
    .toSorted();
const portOf = ({ address }: ClusterNode): number => Number(address.split(':')[1]);

describe('gossip with mutual TLS and without a key', () => {
  const running: ClusterNode[] = [];
  const label = `certified-${process.pid}`;

  afterEach(() => Promise.all(running.splice(0).map((node) => node.stop())));

  async function start(options: NodeOptions): Promise<ClusterNode> {
    const node = createNode({ port: 0, seeds: [], label, logger: false, ...options });
    running.push(node);
    await node.start();
    return node;
  }

  const startCertified = (name: string, more: NodeOptions = {}): Promise<ClusterNode> =>
    start({ name, host: '0.0.0.0', tls: { key: pem(`${name}-key`), cert: pem(name), ca: pem('cluster-ca') }, ...more });
  const joining = (seed: string, joinTimeoutMs: number): NodeOptions => ({
    seeds: [seed],
    joinRequired: true,
    joinTimeoutMs,
  });

  it('admits a node with a certificate, and does not respond to an unauthenticated one', async () => {
    const a = await startCertified('node-a');
    const seed = `127.0.0.1:${portOf(a)}`;
    const b = await startCertified('node-b', joining(seed, 20_000));
    await assert.rejects(start({ name: 'stranger', ...joining(seed, 500) }), { code: 'join-failed' });
    assert.deepEqual(
      [namesOf(a), namesOf(b)],
      [
        ['node-a', 'node-b'],
        ['node-a', 'node-b'],
      ],
    );
  });

  it('trusts only the address that the name of a member currently resolves to', async () => {
    const environment = createNodeEnvironment({ logger: false }, resolveNodeOptions({}, createOptionSources()));
    environment.connections.dial = () => Promise.reject(new Error('nobody shows a certificate'));
    let host = '127.0.0.2';
    let receive: DatagramHandler | undefined;
    const socket: DatagramSocket = {
      local: { host: '127.0.0.1', port: 1 },
      send: () => undefined,
      listen: (handle) => void (receive = handle),
      leadsTo: (address, origin) => address === 'peer.test:1' && origin === `${host}:1`,
      close: () => Promise.resolve(),
    };
    const gossip = new CertifiedGossip(environment, { socket, address: '127.0.0.1:1' }, {});
    const heard: string[] = [];
    gossip.listen((from) => heard.push(from));
    gossip.onLink({ kind: 'up', link: { peer: { role: 'peer', address: 'peer.test:1' } } } as LinkEvent);
    for (host of ['127.0.0.2', '127.0.0.3']) {
      for (const from of ['127.0.0.2:1', '127.0.0.3:1']) receive?.(from, Uint8Array.of(1));
    }
    await gossip.close();
    assert.deepEqual(heard, ['127.0.0.2:1', '127.0.0.3:1']);
  });

  it('does not respond to an unauthenticated sender that forwards its TCP port to a member', async () => {
    const a = await startCertified('node-a');
    // A port that the system chooses for UDP may still belong to a closed TCP connection.
    const port = await freePort();
    const udp = createSocket('udp4');
    await once(udp.bind(port, '127.0.0.1'), 'listening');
    let [forwarded, answers] = [0, 0];
    udp.on('message', (bytes, from) => {
      if (from.port === portOf(a)) answers += 1;
      else udp.send(bytes, portOf(a), '127.0.0.1');
    });
    const tcp = createServer((socket) => {
      forwarded += 1;
      const member = connect(portOf(a), '127.0.0.1').on('error', () => socket.destroy());
      socket
        .on('error', () => member.destroy())
        .pipe(member)
        .pipe(socket);
    }).listen(port, '127.0.0.1');
    try {
      const visited = once(tcp, 'connection');
      await assert.rejects(start({ name: 'stranger', ...joining(`127.0.0.1:${port}`, 1000) }), { code: 'join-failed' });
      await visited;
      assert.deepEqual([forwarded > 0, answers, namesOf(a)], [true, 0, ['node-a']]);
    } finally {
      udp.close();
      tcp.close();
    }
  });
});
