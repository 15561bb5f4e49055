/**
 * One of the three processes of the bare limit: the least that the plant can cost in Node.js with the copies and syncs of three nodes. It has no failover,
 * logins, sessions or limits. Each process leads the log of its own connections, and runs the model, the latest values and the threshold for a third of the devices.
 */
import { once } from 'node:events';
import { existsSync, fdatasync, openSync, readFileSync, writeSync } from 'node:fs';
import { rename, writeFile } from 'node:fs/promises';
import { connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { writeDirectly } from '../../src/io/transport/write-directly.ts';
import { beatMs, lingerToBeatMs } from '../../src/state/sinks/beat.ts';
import { quietPeriodFactor } from '../../src/state/sinks/linger.ts';
import type { Actor, Roles } from '../harness/agent.ts';
import { until } from '../harness/clock.ts';
import { BareLog, batchSizeAt, createFramer, packetSizeAt, readBatch } from './bare-log.ts';
import { checkKept, checkNumbers, type Sent, temperatureMax } from './reports.ts';

/** The place of one process. */
export interface BareSetup {
  readonly index: number;
  /** Where each of the three takes batches. */
  readonly ports: readonly number[];
  readonly mqttPort: number;
  /** All three have their files here. */
  readonly folder: string;
  readonly lingerMaxMs: number;
}

interface Report {
  readonly temperature: number;
  readonly pressure: number;
  readonly n: number;
}

interface Device {
  values: Report;
  timeMs: number;
  isHot: boolean;
}

/** What a process knows of its devices after it has read `position` reports. */
interface Checkpoint {
  readonly position: number;
  readonly devices: readonly (readonly [topic: string, Device])[];
}

const checkpointMs = 5000;
const connack = Buffer.from([0x20, 2, 0, 0]);
const suback = Buffer.from([0x90, 3, 0, 1, 1]);
const batchStored = Buffer.from([1]);

export const roles: Roles = {
  node: async (setup: BareSetup): Promise<Actor> => {
    const node = new BareNode(setup);
    await node.listen();
    const verbs = {
      link: () => node.link(),
      stored: () => node.position,
      syncs: () => node.syncs,
      check: (sent: Sent) => checkFiles(setup, sent),
    };
    return { verbs, countsNoBytes: true, stop: () => undefined };
  },
};

class BareNode {
  /** The reports in its file, of all three processes. */
  position = 0;
  syncs = 0;
  readonly #setup: BareSetup;
  readonly #log: BareLog;
  readonly #peers: Socket[] = [];
  readonly #devices = new Map<string, Device>();
  #packets: Buffer[] = [];
  #senders: Socket[] = [];
  #savedPosition = 0;
  #timer: NodeJS.Timeout | undefined;
  /** The shortest interval that a report of the open batch asks for. */
  #intervalMs = Infinity;

  constructor(setup: BareSetup) {
    const file = openSync(logPath(setup.folder, setup.index), 'a');
    this.#setup = setup;
    this.#log = new BareLog({
      send: (batch) => this.#peers.forEach((peer) => send(peer, batch)),
      write: (batch) => {
        writeSync(file, batch);
        this.#read(batch);
      },
      sync: (done) =>
        fdatasync(file, (error) => {
          if (error !== null) throw error;
          this.syncs += 1;
          done();
        }),
    });
    setInterval(() => void this.#save(), checkpointMs);
  }

  async listen(): Promise<void> {
    const { index, ports, mqttPort, lingerMaxMs } = this.#setup;
    const urgentIntervalMs = lingerToBeatMs(lingerMaxMs);
    const quietIntervalMs = lingerMaxMs > beatMs ? lingerMaxMs : urgentIntervalMs;
    await serve(ports[index] ?? 0, (peer) => {
      const confirm = (): void => send(peer, batchStored);
      return createFramer(batchSizeAt, (batch) => this.#log.store(batch, confirm));
    });
    await serve(mqttPort, (device) => {
      let lastMs = 0;
      return createFramer(packetSizeAt, (packet) => {
        const nowMs = Date.now();
        const wasQuiet = nowMs - lastMs >= quietPeriodFactor * lingerMaxMs;
        lastMs = nowMs;
        this.#onPacket(device, packet, wasQuiet ? quietIntervalMs : urgentIntervalMs);
      });
    });
  }

  /** Call it when all three listen. */
  async link(): Promise<void> {
    const { index, ports } = this.#setup;
    for (const port of ports.toSpliced(index, 1)) {
      const peer = connect({ host: '127.0.0.1', port, noDelay: true });
      const disk = this.#peers.push(peer);
      peer.on('data', ({ length }: Buffer) => this.#log.confirm(disk, length));
      await once(peer, 'connect');
      peer.on('error', () => peer.destroy());
    }
  }

  #onPacket(device: Socket, packet: Buffer, intervalMs: number): void {
    if (packet[0] === 0x10) {
      send(device, connack);
      return;
    }
    if (packet[0] === 0x82) {
      send(device, suback);
      return;
    }
    if (intervalMs < this.#intervalMs) {
      this.#intervalMs = intervalMs;
      clearTimeout(this.#timer);
      // All three beat at the same moment, so that a sync can serve several batches.
      this.#timer = setTimeout(() => this.#beat(), intervalMs - (Date.now() % intervalMs));
    }
    this.#packets.push(packet);
    this.#senders.push(device);
  }

  #beat(): void {
    const [packets, senders] = [this.#packets, this.#senders];
    [this.#packets, this.#senders, this.#intervalMs] = [[], [], Infinity];
    this.#log.lead(packets, () => {
      packets.forEach((packet, at) => {
        const [device, idAt] = [senders[at], 4 + packet.readUInt16BE(2)];
        if (device !== undefined) send(device, Buffer.from([0x40, 2, packet[idAt] ?? 0, packet[idAt + 1] ?? 0]));
      });
    });
  }

  #read(batch: Buffer): void {
    const { index, ports } = this.#setup;
    const timeMs = Date.now();
    readBatch(batch, (topicStart, topicEnd, end) => {
      this.position += 1;
      let hash = 0;
      for (let at = topicStart; at < topicEnd; at += 1) hash = (hash * 31 + (batch[at] ?? 0)) >>> 0;
      if (hash % ports.length !== index) return;
      const topic = batch.toString('latin1', topicStart, topicEnd);
      const values = readReport(batch, topicEnd, end);
      const isHot = values.temperature > temperatureMax;
      const device = this.#devices.get(topic);
      if (device === undefined) this.#devices.set(topic, { values, timeMs, isHot });
      else Object.assign(device, { values, timeMs, isHot });
    });
  }

  async #save(): Promise<void> {
    const { position } = this;
    if (position === this.#savedPosition) return;
    this.#savedPosition = position;
    const path = checkpointPath(this.#setup.folder, this.#setup.index);
    await writeFile(`${path}.new`, JSON.stringify({ position, devices: [...this.#devices] } satisfies Checkpoint));
    await rename(`${path}.new`, path);
  }
}

/** Checks what the three have left on the disk: each log must have every report, and the checkpoints together the alarms. */
async function checkFiles({ folder, ports }: BareSetup, sent: Sent): Promise<void> {
  const readAll = (): Checkpoint[] => ports.flatMap((_, index) => findCheckpoint(checkpointPath(folder, index)) ?? []);
  const isCurrent = (): boolean => readAll().filter(({ position }) => position >= sent.count).length === ports.length;
  await until('the checkpoints', isCurrent, 60_000, 250);
  const [numbers = [], ...copies] = ports.map((_, index) => readNumbers(logPath(folder, index)));
  const hot = readAll().flatMap(({ devices }) => devices.filter(([, { isHot }]) => isHot));
  checkKept({ numbers, alarms: hot.map(([topic]) => topic.split('/')[1] ?? '') }, sent);
  for (const copy of copies) checkNumbers(copy, sent.count, 'on all disks');
}

function findCheckpoint(path: string): Checkpoint | undefined {
  return existsSync(path) ? (JSON.parse(readFileSync(path, 'utf8')) as Checkpoint) : undefined;
}

function readNumbers(path: string): number[] {
  const numbers: number[] = [];
  const read = (batch: Buffer): void =>
    readBatch(batch, (_, topicEnd, end) => numbers.push(readReport(batch, topicEnd, end).n));
  createFramer(batchSizeAt, read)(readFileSync(path));
  return numbers;
}

/** Parses a payload, and checks it as the product of the plant does. */
function readReport(batch: Buffer, topicEnd: number, end: number): Report {
  const report = JSON.parse(batch.toString('utf8', topicEnd + 2, end)) as Report;
  const { temperature, pressure, n } = report;
  const hasTypes = Number.isFinite(temperature) && Number.isFinite(pressure) && Number.isInteger(n);
  if (!hasTypes || temperature < -40 || temperature > 150) throw new Error('a report does not fit the model');
  return report;
}

async function serve(port: number, accept: (socket: Socket) => (read: Buffer) => void): Promise<void> {
  const server = createServer({ noDelay: true }, (socket) => {
    socket.on('data', accept(socket)).on('error', () => socket.destroy());
  });
  await once(server.listen(port, '127.0.0.1'), 'listening');
}

/** Writes directly to the descriptor, as scalebus does. */
function send(socket: Socket, bytes: Buffer): void {
  const taken = writeDirectly(socket, bytes);
  if (taken < bytes.length) socket.write(bytes.subarray(taken));
}

function logPath(folder: string, index: number): string {
  return join(folder, `log-${index}`);
}

function checkpointPath(folder: string, index: number): string {
  return join(folder, `checkpoint-${index}.json`);
}
