import assert from 'node:assert/strict';
import { createSocket, type Socket } from 'node:dgram';
import dns from 'node:dns';
import { once } from 'node:events';
import { NodeResolver } from '../../src/io/nodejs/node-resolver.ts';

/** SRV records by name: port and target. An empty target is the root, ".". */
const records: Readonly<Record<string, readonly (readonly [port: number, target: string])[]>> = {
  '_bus._udp.test': [
    [7700, 'one.test'],
    [7701, 'two.test'],
  ],
  '_gone._udp.test': [[0, '']],
};

describe('seeds from SRV records', () => {
  const before = dns.getServers();
  let server: Socket;

  beforeEach(async () => {
    server = createSocket('udp4', (question, { port, address }) => server.send(answer(question), port, address));
    server.bind(0, '127.0.0.1');
    await once(server, 'listening');
    // After the import of the resolver, as a program does it.
    dns.setServers([`127.0.0.1:${server.address().port}`]);
  });

  afterEach(async () => {
    dns.setServers(before);
    server.close();
    await once(server, 'close');
  });

  it('come from the name servers that the program has set', async () => {
    const found = await new NodeResolver().resolveService('_bus._udp.test');
    assert.deepEqual(
      found.toSorted((one, two) => one.port - two.port),
      [
        { host: 'one.test', port: 7700 },
        { host: 'two.test', port: 7701 },
      ],
    );
  });

  it('report a service that does not exist', async () => {
    const looking = new NodeResolver().resolveService('_gone._udp.test');
    await assert.rejects(looking, { code: 'not-found', message: /_gone\._udp\.test.*no such service/ });
  });
});

/** Answers a question for SRV records (RFC 1035, RFC 2782). */
function answer(question: Buffer): Buffer {
  const labels: string[] = [];
  let at = 12;
  for (let length = question[at] ?? 0; length > 0; length = question[at] ?? 0) {
    labels.push(question.toString('latin1', at + 1, at + 1 + length));
    at += 1 + length;
  }
  const found = records[labels.join('.').toLowerCase()] ?? [];
  const head = Buffer.from(question.subarray(0, 12));
  head.writeUInt16BE(0x8180, 2);
  head.writeUInt16BE(found.length, 6);
  head.writeUInt16BE(0, 10);
  const answers = found.map(([port, target]) => {
    const name = target === '' ? [] : target.split('.').map((label) => [label.length, ...Buffer.from(label)]);
    const data = Buffer.from([0, 0, 0, 0, port >> 8, port & 255, ...name.flat(), 0]);
    // A pointer to the name in the question, type SRV, class IN, 60 s.
    return Buffer.concat([Buffer.from([0xc0, 12, 0, 33, 0, 1, 0, 0, 0, 60, 0, data.length]), data]);
  });
  return Buffer.concat([head, question.subarray(12, at + 5), ...answers]);
}
