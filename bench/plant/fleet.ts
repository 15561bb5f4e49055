/** The devices of the plant: one MQTT 3.1.1 connection each, with as little work as possible. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { generate, type Packet } from 'mqtt-packet';
import type { Actor, Roles } from '../harness/agent.ts';
import { pause, until } from '../harness/clock.ts';
import { toPayload, toTopic } from './reports.ts';

/** Evenly paced reports. */
export interface Load {
  readonly rate: number;
  readonly seconds: number;
  /** See `toPayload`. */
  readonly firstHot?: number;
  /** The load ends early when its p99 is sure to be above this, so that no large backlog builds up. */
  readonly p99MsMax?: number;
}

/** What the devices saw of a load. */
export interface Waits {
  readonly count: number;
  readonly p99Ms: number;
}

interface FleetSetup {
  readonly ports: readonly number[];
  readonly devices: number;
  readonly hasSessions: boolean;
}

interface Device {
  readonly socket: Socket;
  /** When each report without an acknowledgement was due. */
  readonly dueMs: number[];
  answerBytes: number;
}

const pubackBytes = 4;
const connectsAtOnce = 200;

export const roles: Roles = {
  fleet: async (setup: FleetSetup): Promise<Actor> => {
    const fleet = new Fleet();
    await fleet.connect(setup);
    return { verbs: { report: (load: Load) => fleet.report(load), sent: () => fleet.sent }, stop: () => undefined };
  },
};

class Fleet {
  sent = 0;
  readonly #devices: Device[] = [];
  #waitsMs: number[] = [];
  #closed = 0;

  async connect({ ports, devices, hasSessions }: FleetSetup): Promise<void> {
    while (this.#devices.length < devices) {
      const first = this.#devices.length;
      const indexes = Array.from({ length: Math.min(connectsAtOnce, devices - first) }, (_, at) => first + at);
      this.#devices.push(
        ...(await Promise.all(indexes.map((at) => this.#open(ports[at % ports.length] ?? 0, at, hasSessions)))),
      );
    }
  }

  /** A wait counts from the time at which its report was due, so a late sender hides nothing. */
  async report({ rate, seconds, firstHot, p99MsMax = Infinity }: Load): Promise<Waits> {
    const planned = Math.round(rate * seconds);
    const startMs = performance.now();
    this.#waitsMs = [];
    let count = 0;
    for (; count < planned; await pause(1)) {
      const passedMs = performance.now() - startMs;
      const due = Math.min(planned, (passedMs * rate) / 1000);
      for (; count < due; count += 1) this.#send(startMs + (count * 1000) / rate, firstHot);
      const late = Math.min(count, Math.floor(((passedMs - p99MsMax) * rate) / 1000)) - this.#waitsMs.length;
      if (late > planned / 100) break;
    }
    await until('the acknowledgements', () => this.#waitsMs.length === count || this.#closed > 0, 60_000);
    if (this.#closed > 0) throw new Error(`the broker has closed ${this.#closed} connections`);
    return { count, p99Ms: Float64Array.from(this.#waitsMs).toSorted()[Math.floor(count * 0.99)] ?? 0 };
  }

  #send(dueMs: number, firstHot: number | undefined): void {
    const index = this.sent % this.#devices.length;
    const device = this.#devices[index];
    const [topic, payload] = [toTopic(index), toPayload(this.sent, index, firstHot)];
    const id = (Math.floor(this.sent / this.#devices.length) % 0xffff) + 1;
    const head = String.fromCodePoint(0x32, topic.length + payload.length + 4, 0, topic.length);
    device?.socket.write(head + topic + String.fromCodePoint(id >> 8, id & 0xff) + payload, 'latin1');
    device?.dueMs.push(dueMs);
    this.sent += 1;
  }

  async #open(port: number, index: number, hasSession: boolean): Promise<Device> {
    const socket = connect({ host: '127.0.0.1', port, noDelay: true });
    const ask = async (packet: Packet): Promise<Buffer> => {
      socket.write(generate(packet));
      return (await once(socket, 'data', { signal: AbortSignal.timeout(30_000) }))[0] as Buffer;
    };
    const connack = await ask({ cmd: 'connect', clientId: `b${index}`, keepalive: 0, clean: !hasSession });
    if (connack[3] !== 0) throw new Error(`the broker refuses device ${index} with the code ${connack[3]}`);
    if (hasSession) {
      const topic = `boiler/b${index}/command/#`;
      const suback = await ask({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos: 1 }] });
      if (suback[4] !== 1) throw new Error(`the broker refuses ${topic} with the code ${suback[4]}`);
    }
    const device: Device = { socket, dueMs: [], answerBytes: 0 };
    socket.on('data', ({ length }: Buffer) => {
      const nowMs = performance.now();
      for (device.answerBytes += length; device.answerBytes >= pubackBytes; device.answerBytes -= pubackBytes) {
        this.#waitsMs.push(nowMs - (device.dueMs.shift() ?? nowMs));
      }
    });
    socket.on('error', () => socket.destroy()).on('close', () => (this.#closed += 1));
    return device;
  }
}
