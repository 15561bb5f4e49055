/** What the network can read and change when the programs have only a key. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as tls from 'node:tls';
import { promisify } from 'node:util';
import { GuestLinks } from '../../../src/cluster/link/guest-links.ts';
import { encryptionCapability } from '../../../src/cluster/link/hello-message.ts';
import { resolveLinkOptions } from '../../../src/cluster/link/link-options.ts';
import { ignoringSink } from '../../../src/cluster/link/machine/ignoring-sink.ts';
import { kindBytes } from '../../../src/cluster/link/stream-kinds.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { call, type ClusterNode, createNode, defineService, type NodeOptions } from '../../../src/index.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import { NodeSecrets } from '../../../src/io/nodejs/node-secrets.ts';
import { startPskTls } from '../../../src/io/transport/psk-tls.ts';
import { TcpConnections } from '../../../src/io/transport/tcp-connections.ts';
import { createRequest, RecordingSink } from '../../testing/conformance/link-pair.ts';
import { drawLabel, eventually, rootFolder, sourceFlags } from '../process-fixture.ts';
import { tlsFile } from '../transport-fixture.ts';
import { startNode } from './link-node.ts';
import { type Tamper, Wiretap } from './wiretap.ts';

describe('links with only a key', () => {
  it('show no payload, topic or password of three nodes, a command and an edge', async () => {
    await using stack = new AsyncDisposableStack();
    const { path: folder } = stack.use(mkdtempDisposableSync(join(tmpdir(), 'scalebus-wiretap-')));
    const [key, edgeKey, label] = ['the key of the cluster', 'the key of the edge', drawLabel()];
    const secrets = { input: '4111-1111', result: 'paid-in-full', topic: '/patients/p7', event: 'pulse-is-120' };
    const [password, edgeTopic, edgeEvent] = ['the-password-of-anna', '/device/vault/v1', 'door-is-open'];
    const taps = await Promise.all([0, 1, 2].map(async () => stack.use(await Wiretap.open())));
    const start = async (options: NodeOptions & { name: string }): Promise<ClusterNode> => {
      const node = createNode({ label, logger: false, data: join(folder, options.name), ...options });
      stack.defer(() => node.stop());
      await node.start();
      return node;
    };
    const nodes = taps.map(({ address }, at) => ({ name: `n${at}`, address }));
    const accounts = { hall: { key: edgeKey, publish: ['/device/**'] } };
    const ports = await Promise.all(taps.map(async (tap) => (tap.target = await findFreePort())));
    const voters = nodes.map(({ address }) => address);
    const [a, b, c] = await Promise.all(
      nodes.map(({ name, address }, at) =>
        start({ name, key, accounts, registry: { voters }, seeds: voters, port: ports[at], advertise: address }),
      ),
    );
    assert.ok(a && b && c);
    const edge = await start({
      name: 'hall',
      label: drawLabel(),
      port: 0,
      seeds: [],
      edge: { hub: voters, key: edgeKey },
    });

    const bank = defineService('bank', { version: '1.0.0', methods: { charge: call<string, string>() } });
    a.rpc.register(bank, { charge: () => secrets.result });
    await b.rpc.whenAvailable(bank);
    assert.equal(await b.rpc.client(bank).charge(secrets.input), secrets.result);
    await (await c.streams.define('records')).append(secrets.event);
    const seen = new Set<unknown>();
    for (const topic of [secrets.topic, edgeTopic]) c.bus.subscribe(topic, ({ value }) => void seen.add(value));
    await eventually('events arrive from a member and from the edge', () => {
      a.bus.publish(secrets.topic, secrets.event);
      edge.bus.publish(edgeTopic, edgeEvent);
      return seen.size === 2;
    });
    const file = join(folder, 'anna.yaml');
    writeFileSync(file, `kind: account\nname: anna\npassword: ${password}\nview: [devices]\n`);
    const command = [...sourceFlags, join(rootFolder, 'src/cli/main.ts'), 'apply', '-f', file, '--node', a.address];
    await promisify(execFile)(process.execPath, command, { env: { ...process.env, SCALEBUS_KEY: key } });

    for (const { bytes } of taps) {
      assert.ok(bytes.includes(encryptionCapability), 'the handshakes have passed the wiretap');
      const hidden = [...Object.values(secrets), password, edgeTopic, edgeEvent, key, edgeKey, 'bank'];
      assert.deepEqual(
        hidden.filter((text) => bytes.includes(text)),
        [],
      );
    }
  });

  describe('on a network that changes bytes', () => {
    const keys = [new Uint8Array(32).fill(7)];
    /** The reads of each side are: hello or challenge, proof or welcome, and then TLS. */
    const proofIndex = 1;

    /** Sends one request as a guest. Returns the requests that the node has received, and the bytes on the network. */
    async function sendThrough(tamper: Tamper): Promise<{ requests: string[]; outcome: unknown; bytes: Buffer }> {
      await using tap = await Wiretap.open();
      const door = await startNode('door', { options: { keys } });
      const { node } = door;
      const requests: string[] = [];
      node.links.serve('rpc', ({ stream, payload }) => {
        requests.push(Buffer.from(payload.data()).toString());
        stream.nextAndComplete(new Uint8Array(0), new Uint8Array(0));
        return ignoringSink;
      });
      Object.assign(tap, { target: node.address.port, tamper });
      const clock = new NodeClock();
      const parts = { clock, secrets: new NodeSecrets(), logger: silentLogger, metrics: noMetrics };
      const guest = new GuestLinks(
        { ...parts, self: { name: 'guest-1', epoch: 1 }, connections: new TcpConnections({ clock }) },
        resolveLinkOptions({ keys }),
      );
      const send = async (): Promise<unknown> => {
        const [link, sink] = [await guest.dial(tap.address), new RecordingSink()];
        link.open(createRequest({ interaction: 'response', data: Buffer.from('the payload') }), sink);
        await eventually('the request ends', () => sink.isOver);
        return sink.events.at(-1);
      };
      const outcome = await send().catch((error: { code: string }) => error.code);
      await guest.stop();
      await door.stop();
      return { requests, outcome, bytes: tap.bytes };
    }

    for (const side of ['dialer', 'acceptor'] as const) {
      it(`never become plain when the ${side} seems unable to encrypt`, async () => {
        const { requests, outcome, bytes } = await sendThrough((read, from) =>
          from === side
            ? Buffer.from(read.toString('latin1').replace(encryptionCapability, 'psk-tls-0'), 'latin1')
            : read,
        );
        assert.deepEqual([requests, outcome, bytes.includes('the payload')], [[], 'unauthorized', false]);
      });
    }

    it('never become plain when the first proof seems to request a link', async () => {
      const [question, proof] = [Buffer.of(1, 4, 11, 32), Buffer.of(1, 2, 11, 32)];
      let changes = 0;
      const { outcome, bytes } = await sendThrough((read, from, index) => {
        if (from === 'dialer' && index === proofIndex) changes += proof.copy(read, read.indexOf(question)) / 4;
        return read;
      });
      assert.deepEqual([changes, outcome, bytes.includes('the payload')], [1, 'complete', false]);
    });

    it('ignore a plain request that follows the proof', async () => {
      // REQUEST_RESPONSE on stream 9, with the kind `rpc` as its metadata.
      const header = [0, 0, 16, 0, 0, 0, 9, 0x11, 0, 0, 0, 1, kindBytes.rpc];
      const forged = Buffer.concat([Buffer.from(header), Buffer.from('forged')]);
      const { requests } = await sendThrough((read, from, index) =>
        from === 'dialer' && index === proofIndex ? Buffer.concat([read, forged]) : read,
      );
      assert.deepEqual(requests, ['the payload']);
    });

    it('deliver nothing that was changed', async () => {
      const { requests, outcome } = await sendThrough((read, from, index) => {
        if (from === 'dialer' && index > proofIndex + 1) {
          read.writeUInt8(read.readUInt8(read.length - 1) ^ 1, read.length - 1);
        }
        return read;
      });
      assert.deepEqual([requests, outcome], [[], 'unavailable']);
    });
  });

  describe('in their TLS handshake', () => {
    const [psk, otherPsk] = [new Uint8Array(32).fill(1), new Uint8Array(32).fill(2)];

    async function dial(server: ReturnType<typeof createServer>): Promise<Socket> {
      if (!server.listening) await once(server.listen(0, '127.0.0.1'), 'listening');
      const socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
      await once(socket, 'connect');
      return socket;
    }

    it('refuse a server that shows a certificate instead of the key', async () => {
      const server = tls.createServer({ cert: tlsFile('node-a.pem'), key: tlsFile('node-a-key.pem') });
      const secure = startPskTls(await dial(server), psk, true);
      await assert.rejects(once(secure, 'secureConnect'), { code: /^UNABLE_TO_/ });
      server.close();
    });

    it('refuse a client that resumes the session of another connection', async () => {
      const keys = [psk, otherPsk];
      const server = createServer((socket) => {
        startPskTls(socket, keys.shift() ?? psk, false)
          .on('error', () => socket.destroy())
          .end('hello');
      });
      const first = startPskTls(await dial(server), psk, true);
      const [session] = await once(first.resume(), 'session');
      const second = tls.connect({ socket: await dial(server), session, rejectUnauthorized: false });
      await assert.rejects(once(second, 'secureConnect'), { code: /HANDSHAKE_FAILURE|ECONNRESET/ });
      server.close();
    });
  });
});

async function findFreePort(): Promise<number> {
  await using tap = await Wiretap.open();
  return tap.port;
}
