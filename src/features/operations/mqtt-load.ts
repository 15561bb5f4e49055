import { randomUUID } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { connect, isIP, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { generate, type Packet, parser } from 'mqtt-packet';
import { findAddress } from '../../core/address.js';
import type { Clock } from '../../core/clock.js';
import { ClusterError } from '../../core/errors.js';
import { checkInteger } from '../../core/option-checks.js';
import { measureLoad } from './measure-load.js';
import type { LoadRequest, LoadResult } from './operations-contract.js';

/** Messages at QoS 1 from a client at one address to a client at another one. */
export interface MqttLoad extends Omit<LoadRequest, 'kind'> {
  readonly from: string;
  readonly login: { readonly username?: string; readonly password?: string };
}

/** Measures until the subscriber has each message, and checks their order. */
export async function sendMqttLoad(clock: Clock, load: MqttLoad, signal: AbortSignal): Promise<LoadResult> {
  const { from, to, durationMs, bytes, inFlight, login } = load;
  checkInteger('the number of bytes', bytes, 1, 1_000_000);
  checkInteger('the number in flight', inFlight, 1, 1000);
  const topic = `scalebus-bench/${randomUUID()}`;
  const events = new EventEmitter();
  const failed = new AbortController();
  const wait = { signal: AbortSignal.any([signal, failed.signal]) };
  const sockets: Socket[] = [];
  let [sent, received] = [0, 0];
  const onPacket = (packet: Packet, socket: Socket): void => {
    if (packet.cmd === 'publish') {
      received += 1;
      if (Number(packet.payload.toString()) !== received) failed.abort('a message was lost or overtaken');
      send(socket, { cmd: 'puback', messageId: packet.messageId ?? 0 });
      if (received === sent) events.emit('complete');
    } else if (packet.cmd === 'connack' && packet.returnCode !== 0) {
      failed.abort('the login was refused; give SCALEBUS_MQTT_LOGIN as USER=PASSWORD');
    } else if (packet.cmd === 'suback' && packet.granted[0] !== 1) {
      failed.abort('the user needs all rights on scalebus-bench/#');
    } else events.emit(packet.cmd);
  };
  const open = async (url: string): Promise<Socket> => {
    const socket = dial(url, onPacket, (reason) => failed.abort(`${url}: ${reason}`));
    sockets.push(socket);
    const hello: Packet = { cmd: 'connect', clientId: `bench-${randomUUID()}`, keepalive: 60 };
    send(socket, Object.assign(hello, login));
    await once(events, 'connack', wait);
    return socket;
  };
  try {
    send(await open(to), { cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos: 1 }] });
    await once(events, 'suback', wait);
    const publisher = await open(from);
    const step = async (): Promise<void> => {
      for (let count = 0; count < inFlight; count += 1) {
        sent += 1;
        send(publisher, {
          ...plainMessage,
          topic,
          payload: String(sent).padEnd(bytes),
          messageId: (sent % 0xffff) + 1,
        });
      }
      await once(events, 'complete', wait);
    };
    return await measureLoad(clock, { durationMs, concurrency: 1, stepSize: inFlight, step });
  } catch (cause) {
    throw failed.signal.aborted ? new ClusterError('unavailable', String(failed.signal.reason), { cause }) : cause;
  } finally {
    for (const socket of sockets) socket.destroy();
  }
}

const plainMessage = { cmd: 'publish', qos: 1, dup: false, retain: false } as const;

function dial(url: string, onPacket: (packet: Packet, socket: Socket) => void, fail: (reason: string) => void): Socket {
  const isSecure = url.startsWith('mqtts://');
  const address = findAddress(url.replace(/^mqtts?:\/\//, ''), isSecure ? 8883 : 1883);
  if (address === undefined) throw new ClusterError('invalid-options', `${url} is not HOST:PORT or mqtts://HOST:PORT`);
  const socket: Socket = isSecure
    ? connectTls({ ...address, servername: isIP(address.host) === 0 ? address.host : '' })
    : connect(address);
  const reader = parser()
    .on('packet', (packet) => onPacket(packet, socket))
    .on('error', () => fail('its answer is not MQTT'));
  return socket
    .setNoDelay(true)
    .setTimeout(10_000, () => fail('no answer for 10 s'))
    .on('data', (bytes) => reader.parse(bytes))
    .on('error', ({ message }) => fail(message))
    .on('close', () => fail('the broker has closed the connection'));
}

/** Packets of one turn leave in one write. */
function send(socket: Socket, packet: Packet): void {
  if (socket.writableCorked === 0) {
    socket.cork();
    process.nextTick(() => socket.uncork());
  }
  socket.write(generate(packet));
}
