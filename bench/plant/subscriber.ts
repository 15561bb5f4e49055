/** The subscribers behind mosquitto. */
import { connectAsync } from 'mqtt';
import { Pool } from 'pg';
import type { Actor, Roles } from '../harness/agent.ts';
import { pause, until } from '../harness/clock.ts';
import { checkKept, type Sent, temperatureMax } from './reports.ts';

interface Reading {
  readonly device: string;
  readonly temperature: number;
  readonly pressure: number;
  readonly n: number;
}

const batchMs = 50;

export const roles: Roles = {
  /** It only counts, and its CPU time is not measured. */
  counter: async ({ mqttPort }: { mqttPort: number }): Promise<Actor> => {
    const client = await connectAsync(`mqtt://127.0.0.1:${mqttPort}`);
    let count = 0;
    client.on('message', () => (count += 1));
    await client.subscribeAsync('boiler/+/report', { qos: 0 });
    const check = (sent: Sent): void => {
      if (count !== sent.count) throw new Error(`${count} of ${sent.count} reports have arrived`);
    };
    return { verbs: { stored: () => count, check, syncs: () => 0 }, stop: () => client.endAsync() };
  },

  /** What a user would write instead of a rule and a stream. */
  stack: async ({ mqttPort, sqlPort }: { mqttPort: number; sqlPort: number }): Promise<Actor> => {
    const pool = new Pool({
      host: '127.0.0.1',
      port: sqlPort,
      user: 'shop',
      password: '123456',
      database: 'postgres',
      // A connection that ends between two turns would take its process, and so its CPU time, with it.
      idleTimeoutMillis: 0,
    });
    const isUp = (): Promise<boolean> => pool.query('SELECT 1').then(Boolean, () => false);
    await until('PostgreSQL', isUp, 60_000);
    await pool.query(`
      CREATE TABLE readings (device text, time timestamptz DEFAULT now(), temperature real, pressure real, n integer);
      CREATE TABLE alarms (device text PRIMARY KEY, active boolean)`);
    const writer = new Writer(pool);
    const client = await connectAsync(`mqtt://127.0.0.1:${mqttPort}`, { clientId: 'stack', clean: false });
    client.on('message', (topic, payload) => writer.take(topic, payload.toString()));
    await client.subscribeAsync('boiler/+/report', { qos: 1 });
    void writer.run();
    const column = async <Value>(text: string): Promise<Value[]> =>
      (await pool.query<[Value]>({ text, rowMode: 'array' })).rows.map(([value]) => value);
    const verbs = {
      stored: () => writer.stored,
      syncs: async () => Number(await column('SELECT wal_sync FROM pg_stat_wal')),
      check: async (sent: Sent) => {
        const numbers = await column<number>('SELECT n FROM readings');
        checkKept({ numbers, alarms: await column<string>('SELECT device FROM alarms WHERE active') }, sent);
      },
    };
    return { verbs, stop: () => Promise.all([client.endAsync(), writer.stop()]).then(() => undefined) };
  },
};

class Writer {
  stored = 0;
  readonly #pool: Pool;
  readonly #hot = new Set<string>();
  #readings: Reading[] = [];
  #changes = new Map<string, boolean>();
  #isStopped = false;

  constructor(pool: Pool) {
    this.#pool = pool;
  }

  take(topic: string, text: string): void {
    const { temperature, pressure, n } = JSON.parse(text) as Reading;
    const device = topic.split('/')[1] ?? '';
    if (!(temperature >= -40 && temperature <= 150)) throw new Error(`${device} reports no temperature`);
    this.#readings.push({ device, temperature, pressure, n });
    const isHot = temperature > temperatureMax;
    if (isHot === this.#hot.has(device)) return;
    if (isHot) this.#hot.add(device);
    else this.#hot.delete(device);
    this.#changes.set(device, isHot);
  }

  async run(): Promise<void> {
    for (; !this.#isStopped; await pause(batchMs)) {
      const [readings, changes] = [this.#readings, this.#changes];
      if (readings.length === 0) continue;
      [this.#readings, this.#changes] = [[], new Map<string, boolean>()];
      if (changes.size > 0) {
        await this.#pool.query(
          'INSERT INTO alarms SELECT * FROM unnest($1::text[], $2::boolean[]) ON CONFLICT (device) DO UPDATE SET active = excluded.active',
          [[...changes.keys()], [...changes.values()]],
        );
      }
      await this.#pool.query(
        'INSERT INTO readings (device, temperature, pressure, n) SELECT * FROM unnest($1::text[], $2::real[], $3::real[], $4::integer[])',
        (['device', 'temperature', 'pressure', 'n'] as const).map((name) => readings.map((one) => one[name])),
      );
      this.stored += readings.length;
    }
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#pool.end();
  }
}
