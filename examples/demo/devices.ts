/**
 * Simulated rooms. Each is a real client that reports temperature and humidity and obeys the command `fan`. This file does not use
 * scalebus: any device can take its place.
 */
import { type DeviceLink, openLink } from './device-links.js';

/** Options of `startFleet`. */
export interface FleetOptions {
  /** Where the rooms connect, such as `mqtt://127.0.0.1:1883`. They take these in turn. */
  readonly urls: readonly string[];
  readonly count: number;
  /** Time between two reports of a room, in milliseconds. @defaultValue 1000 */
  readonly reportEveryMs?: number;
}

/** The running rooms. */
export interface Fleet {
  readonly connected: number;
  readonly reports: number;
  readonly commands: number;
  /** Disconnects every room. */
  stop(): Promise<void>;
}

/** Starts the rooms. They connect again when the gateway was away. */
export function startFleet(options: FleetOptions): Fleet {
  const { urls, count, reportEveryMs = 1000 } = options;
  const rooms = Array.from({ length: count }, (_, index) => {
    // The rooms report one after the other, not all at once.
    return new RoomDevice(`r${index + 1}`, {
      url: urls[index % urls.length] ?? '',
      reportEveryMs,
      offsetMs: (reportEveryMs * index) / count,
    });
  });
  return {
    get connected() {
      return rooms.filter((room) => room.connected).length;
    },
    get reports() {
      return rooms.reduce((sum, room) => sum + room.reports, 0);
    },
    get commands() {
      return rooms.reduce((sum, room) => sum + room.commands, 0);
    },
    stop: async () => {
      await Promise.all(rooms.map((room) => room.stop()));
    },
  };
}

/**
 * The air of a room. Machines warm it towards 34 degrees, and a running fan cools it towards 19. The amount of water in the air is constant, so
 * the relative humidity falls when the air gets warmer (formula of Magnus).
 */
export class RoomAir {
  fan = false;
  #temperature: number;
  /** Pressure of the water vapour, in hectopascal. */
  readonly #vapour: number;

  constructor(temperature: number, humidityPercent: number) {
    this.#temperature = temperature;
    this.#vapour = (saturation(temperature) * humidityPercent) / 100;
  }

  /** Degrees Celsius. */
  get temperature(): number {
    return this.#temperature;
  }

  get humidityPercent(): number {
    return Math.min(100, (this.#vapour / saturation(this.#temperature)) * 100);
  }

  /** Lets time pass. `draught` is a random disturbance from -1 to 1. */
  pass(elapsedMs: number, draught: number): void {
    const [target, tauMs] = this.fan ? [19, 12_000] : [34, 30_000];
    const share = 1 - Math.exp(-elapsedMs / tauMs);
    this.#temperature += (target - this.#temperature) * share + draught * Math.sqrt(elapsedMs) * 0.003;
  }
}

/** Pressure of saturated water vapour in hectopascal, at degrees Celsius. */
function saturation(temperature: number): number {
  return 6.112 * Math.exp((17.62 * temperature) / (243.12 + temperature));
}

class RoomDevice {
  readonly #id: string;
  readonly #link: DeviceLink;
  readonly #air = new RoomAir(20 + Math.random() * 7.5, 35 + Math.random() * 25);
  readonly #reportEveryMs: number;
  #timer: NodeJS.Timeout;
  #passedAtMs = Date.now();
  reports = 0;
  commands = 0;

  constructor(
    id: string,
    options: { readonly url: string; readonly reportEveryMs: number; readonly offsetMs: number },
  ) {
    this.#id = id;
    this.#reportEveryMs = options.reportEveryMs;
    this.#link = openLink(options.url, `room/${id}`, (topic, json) => this.#onCommand(topic, json));
    this.#timer = setTimeout(() => this.#tick(), options.offsetMs);
  }

  get connected(): boolean {
    return this.#link.isConnected();
  }

  async stop(): Promise<void> {
    clearTimeout(this.#timer);
    await this.#link.stop();
  }

  #tick(): void {
    this.#timer = setTimeout(() => this.#tick(), this.#reportEveryMs);
    this.#report();
  }

  #report(): void {
    const nowMs = Date.now();
    this.#air.pass(nowMs - this.#passedAtMs, Math.random() + Math.random() - 1);
    this.#passedAtMs = nowMs;
    if (!this.#link.isConnected()) return;
    const { temperature, humidityPercent, fan } = this.#air;
    this.#say('report', { temperature: round(temperature), humidity: round(humidityPercent), fan });
    this.reports += 1;
  }

  #onCommand(topic: string, json: string): void {
    const command: unknown = JSON.parse(json);
    const { id, on } = readCommand(command);
    if (id === undefined) return;
    this.commands += 1;
    if (topic !== `room/${this.#id}/command/fan` || on === undefined) {
      this.#say('reply', { id, error: 'a room knows the command fan, with on: true or false' });
      return;
    }
    this.#air.fan = on;
    this.#say('reply', { id, output: { on } });
    this.#report();
  }

  #say(what: 'report' | 'reply', body: object): void {
    this.#link.send(`room/${this.#id}/${what}`, JSON.stringify(body));
  }
}

/** Reads the parts of a command that a room needs. */
function readCommand(command: unknown): { readonly id: string | undefined; readonly on: boolean | undefined } {
  if (typeof command !== 'object' || command === null || !('id' in command)) return { id: undefined, on: undefined };
  const input = 'input' in command ? command.input : undefined;
  const on = typeof input === 'object' && input !== null && 'on' in input ? input.on : undefined;
  return { id: String(command.id), on: typeof on === 'boolean' ? on : undefined };
}

function round(value: number): number {
  return Math.round(value * 10) / 10;
}
