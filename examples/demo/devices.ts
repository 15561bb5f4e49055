/**
 * Simulated rooms. Each is a real client that reports temperature and humidity and obeys the command `fan`. `simulateDevices` runs those on MQTT.
 * Those on TCP and HTTP use nothing of scalebus: any device can take their place.
 */
import { type DeviceBehavior, simulateDevices } from 'scalebus';
import { type DeviceLink, openLink } from './device-links.ts';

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
export async function startFleet({ urls, count, reportEveryMs = 1000 }: FleetOptions): Promise<Fleet> {
  const ids = Array.from({ length: count }, (_, index) => `r${index + 1}`);
  const groups = await Promise.all(
    urls.slice(0, count).map(async (url, turn): Promise<readonly Fleet[]> => {
      const own = ids.filter((_, index) => index % urls.length === turn);
      if (url.startsWith('mqtt:')) return [await simulateRooms(url, own, reportEveryMs)];
      return own.map((id) => new PlainRoom(id, url, reportEveryMs));
    }),
  );
  const parts = groups.flat();
  const sum = (name: 'connected' | 'reports' | 'commands'): number => parts.reduce((all, part) => all + part[name], 0);
  return {
    get connected() {
      return sum('connected');
    },
    get reports() {
      return sum('reports');
    },
    get commands() {
      return sum('commands');
    },
    stop: async () => {
      await Promise.all(parts.map((part) => part.stop()));
    },
  };
}

async function simulateRooms(brokers: string, devices: readonly string[], everyMs: number): Promise<Fleet> {
  const simulation = await simulateDevices({
    product: { name: 'room' },
    brokers,
    devices,
    everyMs,
    behavior: createRoom,
  });
  return {
    get connected() {
      return simulation.stats().online;
    },
    get reports() {
      return simulation.stats().reports;
    },
    get commands() {
      return simulation.stats().commands + simulation.stats().refusals;
    },
    stop: () => simulation.stop(),
  };
}

/** What a room does, on any transport. */
function createRoom(): Required<DeviceBehavior> {
  const air = new RoomAir(20 + Math.random() * 7.5, 35 + Math.random() * 25);
  return {
    measure: (elapsedMs) => {
      air.pass(elapsedMs, Math.random() + Math.random() - 1);
      return { temperature: round(air.temperature), humidity: round(air.humidityPercent), fan: air.fan };
    },
    command: (name, input) => {
      const on = typeof input === 'object' && input !== null && 'on' in input ? input.on : undefined;
      if (name !== 'fan' || typeof on !== 'boolean') {
        throw new Error('a room knows the command fan, with on: true or false');
      }
      air.fan = on;
      return { on };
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

/** A room on TCP or HTTP. */
class PlainRoom implements Fleet {
  readonly #id: string;
  readonly #link: DeviceLink;
  readonly #room = createRoom();
  readonly #reportEveryMs: number;
  #timer: NodeJS.Timeout;
  #measuredAtMs = Date.now();
  reports = 0;
  commands = 0;

  constructor(id: string, url: string, reportEveryMs: number) {
    this.#id = id;
    this.#reportEveryMs = reportEveryMs;
    this.#link = openLink(url, `room/${id}`, (topic, json) => this.#onCommand(topic, json));
    // The rooms do not report all at once.
    this.#timer = setTimeout(() => this.#tick(), reportEveryMs * Math.random());
  }

  get connected(): number {
    return this.#link.isConnected() ? 1 : 0;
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
    const values = this.#room.measure(nowMs - this.#measuredAtMs);
    this.#measuredAtMs = nowMs;
    if (!this.#link.isConnected()) return;
    this.#say('report', values);
    this.reports += 1;
  }

  #onCommand(topic: string, json: string): void {
    const { id, input } = JSON.parse(json) as { readonly id: string; readonly input?: unknown };
    this.commands += 1;
    try {
      this.#say('reply', { id, output: this.#room.command(topic.slice(topic.lastIndexOf('/') + 1), input) });
      this.#report();
    } catch (error) {
      this.#say('reply', { id, error: error instanceof Error ? error.message : String(error) });
    }
  }

  #say(what: 'report' | 'reply', body: object): void {
    this.#link.send(`room/${this.#id}/${what}`, JSON.stringify(body));
  }
}

function round(value: number): number {
  return Math.round(value * 10) / 10;
}
