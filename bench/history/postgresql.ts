/** PostgreSQL with a row for each report, and an index by device and time. */
import { Pool } from 'pg';
import { until } from '../harness/clock.ts';
import { processCpuUs } from '../harness/meter.ts';
import { startStore } from '../harness/store-servers.ts';
import { listBatches, properties } from './readings.ts';
import type { Question, Row, System } from './system.ts';

const insert = `INSERT INTO readings SELECT device, timestamptz 'epoch' + ms * interval '1 ms', a, b, c
  FROM unnest($1::text[], $2::bigint[], $3::float8[], $4::float8[], $5::float8[]) AS given(device, ms, a, b, c)`;
const range = 'FROM readings WHERE device = ANY($1) AND time >= to_timestamp($2) AND time < to_timestamp($3)';

export async function startPostgresql(): Promise<System> {
  const [server] = await startStore('postgresql');
  if (server === undefined) throw new Error('PostgreSQL did not start');
  const login = { user: 'shop', password: '123456', database: 'postgres' };
  const options = '-c timezone=UTC -c work_mem=64MB -c random_page_cost=1.1';
  const pool = new Pool({ host: '127.0.0.1', port: server.port, ...login, options, max: 1, idleTimeoutMillis: 0 });
  await until('PostgreSQL', () => pool.query('SELECT 1').then(Boolean, () => false), 60_000);
  const ask = async (text: string, { ids, fromMs, toMs }: Question): Promise<Row[]> => {
    const values = [ids, fromMs / 1000, toMs / 1000];
    const { rows } = await pool.query<[string, Date, ...number[]]>({ text, values, rowMode: 'array' });
    return rows.map(([id, time, ...numbers]) => [id, time.getTime(), ...numbers]);
  };
  const daily = (list: string): string =>
    `SELECT device, date_trunc('day', time), ${list} ${range} GROUP BY 1, 2 ORDER BY 1, 2`;
  return {
    async load(data) {
      await pool.query(
        `CREATE TABLE readings (device text, time timestamptz, ${properties.map((name) => `${name} float8`).join()})`,
      );
      await pool.query('CREATE INDEX ON readings (device, time)');
      for (const batch of listBatches(data, 5000)) {
        const columns = properties.map((name) => batch.map((report) => report.properties[name]));
        await pool.query(insert, [batch.map(({ id }) => id), batch.map(({ timeMs }) => timeMs), ...columns]);
      }
      await pool.query('VACUUM ANALYZE readings');
      await pool.query('CHECKPOINT');
    },
    points: (question) => ask(`SELECT device, time, ${properties.join()} ${range} ORDER BY 1, 2`, question),
    maxima: (question) => ask(daily('max(temperature)'), question),
    totals: (question) => ask(daily(properties.map((name) => `count(${name})::int, sum(${name})`).join()), question),
    cpuUs: () => server.pids.reduce((sum, pid) => sum + processCpuUs(pid), 0),
    diskBytes: async () =>
      Number(
        (await pool.query<{ bytes: string }>("SELECT pg_total_relation_size('readings') AS bytes")).rows[0]?.bytes,
      ),
    async stop() {
      await pool.end();
      await server.remove();
    },
  };
}
