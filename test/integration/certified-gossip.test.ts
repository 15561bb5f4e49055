import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { freePort } from '../../bench/harness/ports.js';
import { type ClusterNode, createNode, type NodeOptions } from '../../src/index.js';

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

  it('admits a node with a certificate, and answers no stranger', async () => {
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

  it('answers no stranger that forwards its TCP port to a member', async () => {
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
