import { generate, parse } from 'coap-packet';
import { must } from '../../../../../src/base/assert.ts';
import { after } from '../../../../../src/base/clock.ts';
import { textToBytes } from '../../../../../src/base/text.ts';
import type { DeviceSide } from '../../../../../src/testing/conformance/network-component.ts';
import type { Site } from './site.ts';

/** How a device speaks one transport. */
interface Speech {
  readonly hello?: string;
  readonly goodBye?: Buffer;
  readonly say: (topic: string, text: string, count: number) => Buffer | string;
  readonly ask?: (path: string) => Buffer | string;
  /** `TOPIC PAYLOAD`, or an empty text if the bytes are no message. */
  readonly read: (bytes: Buffer, answer: (bytes: Buffer) => void) => string;
}

const toPath = (topic: string) => topic.split('/').map((level) => ({ name: 'Uri-Path', value: Buffer.from(level) }));
const toFrame = (type: number, text: string): Buffer =>
  Buffer.of(0x80 | type, 0x80 | text.length, 0, 0, 0, 0, ...Buffer.from(text));

export const speeches: Readonly<Record<string, Speech>> = {
  tcp: { say: (topic, text) => `${topic} ${text}\n`, read: (bytes) => bytes.toString().trim() },
  udp: { say: (topic, text) => `${topic} ${text}`, read: String },
  ws: {
    hello: `GET / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: ${'A'.repeat(22)}==\r\n\r\n`,
    goodBye: toFrame(8, ''),
    say: (topic, text) => toFrame(1, `${topic} ${text}`),
    read: (bytes) => (bytes[0] === 0x81 ? bytes.subarray(2).toString() : ''),
  },
  http: {
    say: (topic, text) => `POST /${topic} HTTP/1.1\r\nContent-Length: ${text.length}\r\n\r\n${text}`,
    ask: (path) => `GET /${path} HTTP/1.1\r\n\r\n`,
    read: (bytes) => /location: \/(\S+).*\r\n\r\n(.+)/s.exec(bytes.toString())?.slice(1).join(' ') ?? '',
  },
  coap: {
    say: (topic, text, messageId) =>
      generate({ code: 'POST', confirmable: true, messageId, options: toPath(topic), payload: Buffer.from(text) }),
    ask: (path) =>
      generate({
        code: 'GET',
        confirmable: true,
        messageId: 9999,
        options: [{ name: 'Observe', value: Buffer.of() }, ...toPath(path)],
      }),
    read: (bytes, answer) => {
      const { confirmable, messageId, payload } = parse(bytes);
      if (confirmable) answer(generate({ code: '0.00', ack: true, messageId }));
      return payload.toString();
    },
  },
};

export async function connect(site: Site, scheme: string, host = 'a', port = 7000): Promise<DeviceSide> {
  const speech = must(speeches[scheme], 'a speech');
  const { connections, datagrams } = site.network.machine('field');
  const { clock } = site.node('a').parts;
  const state = { got: [] as DeviceSide['got'][number][], closed: false };
  const socket = await site.settle(datagrams.bind({ host: 'field', port: 0 }));
  const connection = ['udp', 'coap'].includes(scheme)
    ? undefined
    : await site.settle(connections.dial({ host, port }, { timeoutMs: 1000 }));
  const write = (bytes: Buffer | string): void => {
    if (connection === undefined) socket.send(`${host}:${port}`, Buffer.from(bytes));
    else connection.write(Buffer.from(bytes));
  };
  let unread: Uint8Array[] = [];
  const read = (): void => {
    const [topic = '', text] = speech.read(Buffer.concat(unread), write).split(' ');
    if (text !== undefined) state.got.push({ topic, payload: textToBytes(text) });
    unread = [];
  };
  // One message can come in several pieces.
  const onBytes = (bytes: Uint8Array): void => {
    if (unread.push(Buffer.from(bytes)) === 1) clock.setTimer(after(clock.now(), 5), read);
  };
  socket.listen((_from, bytes) => onBytes(bytes));
  connection?.listen({ onBytes, onDrain: () => undefined, onClosed: () => void (state.closed = true) });
  if (speech.hello !== undefined) write(speech.hello);
  await site.pass(100);
  let count = 0;
  return Object.assign(state, {
    say: (topic: string, payload: Uint8Array) => {
      count += 1;
      const bytes = speech.say(topic, Buffer.from(payload).toString(), count);
      // Datagrams that leave together can pass each other, and few requests may wait.
      if (hasConnections(scheme)) write(bytes);
      else clock.setTimer(after(clock.now(), 20 * count), () => write(bytes));
    },
    ask: async (path: string) => {
      await site.pass(100);
      if (speech.ask !== undefined) write(speech.ask(path));
      await site.pass(100);
      return true;
    },
    leave: () => (speech.goodBye === undefined ? connection?.end() : write(speech.goodBye)),
    vanish: () => connection?.destroy(),
    garble: () => write(Buffer.alloc(1000, 0xff)),
  });
}

export function hasConnections(scheme: string): boolean {
  return scheme === 'tcp' || scheme === 'ws';
}
