/** InfluxDB 1 with a tag for the device, and a field for each property. */
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { until } from '../harness/clock.ts';
import { processCpuUs } from '../harness/meter.ts';
import { freePort } from '../harness/ports.ts';
import { StoreServer } from '../harness/store-servers.ts';
import { listBatches, properties, type Report } from './readings.ts';
import { isAtRest, type Question, type Row, sumFileBytes, type System } from './system.ts';

interface Reply {
  readonly results: readonly {
    readonly error?: string;
    readonly series?: readonly {
      readonly tags: { readonly device: string };
      readonly values: readonly [number, ...number[]][];
    }[];
  }[];
}

export async function startInfluxdb(): Promise<System> {
  const folder = mkdtempSync(join(tmpdir(), 'bench-influxdb-'));
  const port = await freePort();
  writeFileSync(join(folder, 'conf'), toConfig(port, await freePort()));
  const server = new StoreServer({ folder, port }, { command: ['influxd', '-config', 'conf'] });
  const post = async (path: string, body: string | URLSearchParams): Promise<string> => {
    const response = await fetch(`http://127.0.0.1:${port}/${path}`, { method: 'POST', body });
    const text = await response.text();
    if (!response.ok) throw new Error(`InfluxDB answers ${response.status}: ${text}`);
    return text;
  };
  const run = (q: string): Promise<string> => post('query?db=bench&epoch=ms', new URLSearchParams({ q }));
  await until('InfluxDB', () => run('CREATE DATABASE bench').then(Boolean, () => false), 60_000);
  const ask = async (list: string, groups: string, { ids, fromMs, toMs }: Question): Promise<Row[]> => {
    const devices = ids.length === 1 ? `device = '${ids.join()}'` : `device =~ /^(${ids.join('|')})$/`;
    const text = await run(
      `SELECT ${list} FROM readings WHERE ${devices} AND time >= ${fromMs}ms AND time < ${toMs}ms GROUP BY ${groups}`,
    );
    const { series = [], error } = (JSON.parse(text) as Reply).results[0] ?? {};
    if (error !== undefined) throw new Error(`InfluxDB: ${error}`);
    return series.flatMap(({ tags, values }) => values.map((row): Row => [tags.device, ...row]));
  };
  return {
    async load(data) {
      for (const batch of listBatches(data, 5000)) {
        await post('write?db=bench&precision=ms', batch.map(toLine).join('\n'));
      }
      await until('the end of the log of InfluxDB', () => sumFileBytes(join(folder, 'wal')) === 0, 600_000);
      await until('the compaction of InfluxDB', () => isAtRest(folder, (coldSeconds + 2) * 1000), 1_800_000);
    },
    points: (question) => ask(properties.join(), 'device', question),
    maxima: (question) => ask('max(temperature)', 'device, time(1d)', question),
    totals: (question) =>
      ask(properties.map((name) => `count(${name}), sum(${name})`).join(), 'device, time(1d)', question),
    cpuUs: () => server.pids.reduce((sum, pid) => sum + processCpuUs(pid), 0),
    // The file of its series is made at 32 MiB, and is almost empty.
    diskBytes: () => sumFileBytes(join(folder, 'data', 'bench', 'autogen')),
    stop: () => server.remove(),
  };
}

/** It would wait for hours before it compacts a shard that gets no more writes. */
const coldSeconds = 3;

function toConfig(port: number, backupPort: number): string {
  return `reporting-enabled = false
reporting-disabled = true
bind-address = "127.0.0.1:${backupPort}"
[meta]
dir = "meta"
[data]
dir = "data"
wal-dir = "wal"
query-log-enabled = false
cache-snapshot-write-cold-duration = "1s"
compact-full-write-cold-duration = "${coldSeconds}s"
[monitor]
store-enabled = false
[http]
bind-address = "127.0.0.1:${port}"
log-enabled = false
`;
}

function toLine({ id, timeMs, properties: { temperature, humidity, voltage } }: Report): string {
  return `readings,device=${id} temperature=${temperature},humidity=${humidity},voltage=${voltage} ${timeMs}`;
}
