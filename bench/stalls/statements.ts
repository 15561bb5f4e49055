/** Heavy values of an edge in the statements of an SQL bridge. The real driver of MySQL talks to a server in this process, which stores nothing. */
import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import { readField } from '../../src/base/errors.ts';
import { applyBridge } from './configured.ts';
import { awaitTopic, type MeasuredNode, type Rig } from './rig.ts';

export async function statements(rig: Rig, hub: MeasuredNode): Promise<void> {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    sockets.push(socket);
    serveMysql(socket, () => server.emit('inserted'));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `mysql://127.0.0.1:${String(readField(server.address(), 'port'))}/plant`;
  const hall = await rig.startEdge(hub);
  const cases = [
    ['130,000 readings in one column', 'valueColumn: all', rig.list(130_000, (at) => ({ at, id: 'b1', value: 1.5 }))],
    ['32,000 rows of one message', 'each: { of: value }', Object.fromEntries(rig.list(32_000, (at) => [`f${at}`, at]))],
  ] as const;
  try {
    await awaitTopic(hub, '/hall/first', () => hall.bus.publish('/hall/first', 1));
    for (const [at, [name, fields, value]] of cases.entries()) {
      const forward = `{ from: /hall/sql${at}, table: readings, ${fields} }`;
      await applyBridge(rig, hub, `sql${at}`, `server: '${url}', username: plant, forwards: [${forward}]`);
      await rig.measure(`MySQL: ${name}`, () => {
        hall.bus.publish(`/hall/sql${at}`, value);
        return once(server, 'inserted');
      });
    }
  } finally {
    await hall.stop();
    for (const socket of sockets) socket.destroy();
    server.close();
  }
}

/** Version 10 of the protocol, with the capabilities of 4.1 and without TLS. */
const greeting = Buffer.from(
  `\n8.0.0\0\x01\0\0\0saltsalt\0\x0F\xA2\x2D\x02\0\x08\0\x15${'\0'.repeat(10)}saltsaltsalt\0mysql_native_password\0`,
  'latin1',
);
const ok = Buffer.of(0, 0, 0, 2, 0, 0, 0);
const end = Buffer.of(0xfe, 0, 0, 2, 0);
/** A column of texts. */
const column = Buffer.concat([
  toTexts(['def', '', '', '', 'c', '']),
  Buffer.of(12, 45, 0, 255, 0, 0, 0, 253, 0, 0, 0, 0, 0),
]);
/** The rows for the questions of the driver and of the bridge. */
const settings = [
  ['@@character_set_client', ['utf8mb4']],
  ['@@max_allowed_packet, @@read_only', [String(2 ** 30), 'OFF']],
] as const;

/** Accepts each login and statement. A statement MUST fit into one packet, which has 16 MiB. */
function serveMysql(socket: Socket, onInsert: () => void): void {
  const send = (packets: readonly Buffer[], firstNumber: number): void => {
    for (const [at, packet] of packets.entries()) {
      socket.write(Buffer.concat([Buffer.of(packet.length, 0, 0, firstNumber + at), packet]));
    }
  };
  let unread = Buffer.alloc(0);
  socket.on('error', () => socket.destroy());
  socket.on('data', (bytes: Buffer) => {
    unread = Buffer.concat([unread, bytes]);
    // The driver waits for the answer to each packet.
    if (unread.length < 4 || unread.length < 4 + unread.readUIntLE(0, 3)) return;
    const start = unread.toString('latin1', 4, 200);
    const [, row] = settings.find(([names]) => start.includes(names)) ?? [];
    const answer = row && [Buffer.of(row.length), ...row.map(() => column), end, toTexts(row), end];
    send(answer ?? [ok], unread.readUInt8(3) + 1);
    unread = Buffer.alloc(0);
    if (start.includes('INSERT')) onInsert();
  });
  send([greeting], 0);
}

function toTexts(texts: readonly string[]): Buffer {
  return Buffer.from(texts.map((text) => String.fromCharCode(text.length) + text).join(''));
}
