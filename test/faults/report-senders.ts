/** The devices of the fault tests, and the server that their bridge reaches. All run beside a node, on the loopback of its machine. */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { generate, parse } from 'coap-packet';
import { connectToBroker } from './local-broker.ts';

/** Resolves when the report of a device is acknowledged. */
export type SendReport = (topic: string, payload: string, id: number) => Promise<void>;

/** The ports on each machine. */
export const ports = { http: 8080, coap: 5683, target: 9000 };

const answerMs = 30_000;

/** Odd numbers go at QoS 1, even ones at QoS 2. The client connects again by itself, and then repeats what was not acknowledged. */
export function createMqttSender(protocolVersion: 4 | 5, nodeName: string): SendReport {
  // The client forgets its packet ids with its process. So it must not come back to its session, where they may still be in use.
  const clientId = `device-${protocolVersion}-${nodeName}-${Date.now()}`;
  const session = protocolVersion === 5 ? { properties: { sessionExpiryInterval: 600 } } : {};
  const client = connectToBroker({ clientId, protocolVersion, clean: false, reconnectPeriod: 200, ...session });
  return async (topic, payload, id) => {
    await client.publishAsync(topic, payload, { qos: id % 2 === 1 ? 1 : 2 });
  };
}

/** An answer with 2xx is the acknowledgement. */
export const sendByHttp: SendReport = async (topic, body) => {
  const signal = AbortSignal.timeout(answerMs);
  const answer = await fetch(`http://127.0.0.1:${ports.http}/${topic}`, { method: 'POST', body, signal });
  const text = await answer.text();
  if (!answer.ok) throw new Error(`HTTP ${answer.status}: ${text}`);
};

/** A device stops repeating at any ACK. So one without a code counts as an acknowledgement too. */
export const sendByCoap: SendReport = async (topic, payload, id) => {
  const options = topic.split('/').map((level) => ({ name: 'Uri-Path' as const, value: Buffer.from(level) }));
  const messageId = id % 2 ** 16;
  const request = generate({ code: 'POST', confirmable: true, messageId, options, payload: Buffer.from(payload) });
  const socket = createSocket('udp4');
  const send = (): void => socket.send(request, ports.coap, '127.0.0.1');
  const repeating = setInterval(send, 2000);
  try {
    send();
    const [bytes] = (await once(socket, 'message', { signal: AbortSignal.timeout(answerMs) })) as [Buffer];
    const { ack, code } = parse(bytes);
    if (!ack || !/^[02]\./.test(code)) throw new Error(`CoAP ${code}`);
  } finally {
    clearInterval(repeating);
    socket.close();
  }
};

/** Starts the target of the bridge. It answers only when `onReport` has taken each report of a batch. */
export async function startTarget(onReport: (product: string, id: number) => Promise<unknown>): Promise<void> {
  async function take(batch: unknown): Promise<void> {
    const messages = batch as readonly { readonly value: { readonly product: string; readonly device: string } }[];
    await Promise.all(messages.map(({ value }) => onReport(value.product, Number(value.device))));
  }
  const server = createServer((request, response) => {
    (request.method === 'POST' ? json(request).then(take) : Promise.resolve()).then(
      () => response.end(),
      (error: unknown) => response.writeHead(500).end(String(error)),
    );
  });
  await once(server.listen(ports.target, '127.0.0.1'), 'listening');
}
