import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { freePort } from '../../../bench/harness/ports.ts';
import type { StoreServer } from '../../../bench/harness/store-servers.ts';
import { checkContract, type ContractServer } from '../../features/bridges/contract/contract.ts';
import { EndRig } from '../../features/bridges/connectors/connector-rig.ts';
import { eventually } from '../../integration/process-fixture.ts';
import { clickHouse, startClickHouse, startInflux } from './http-databases.ts';
import { skipBecause, skipWithout } from '../needs.ts';

async function post(url: string, body: string | URLSearchParams): Promise<string> {
  const response = await fetch(url, { method: 'POST', body, headers: { connection: 'close' } });
  const text = await response.text();
  assert.ok(response.ok, text);
  return text;
}

function faultsOf(server: StoreServer): Pick<ContractServer, 'stall' | 'kill' | 'start'> {
  const isUp = (): Promise<boolean> =>
    fetch(`http://127.0.0.1:${server.port}/ping`).then(
      ({ ok }) => ok,
      () => false,
    );
  return {
    stall: (isStalled) => server.signal(isStalled ? 'SIGSTOP' : 'SIGCONT'),
    kill: () => server.kill(),
    start() {
      server.start();
      return eventually('the server answers', isUp, 90_000);
    },
  };
}

describe('a bridge to InfluxDB', function influx() {
  this.timeout(120_000);
  const rig = new EndRig();
  let server: StoreServer | undefined;
  let count = 0;
  const query = (q: string): Promise<string> =>
    post(`http://127.0.0.1:${server?.port}/query?u=admin&p=123456`, new URLSearchParams({ q }));

  before(async function start() {
    skipWithout(this, ['influxd', 'version']);
    server = await startInflux(await freePort(), 'auth-enabled = true');
    await query("CREATE USER admin WITH PASSWORD '123456' WITH ALL PRIVILEGES");
    await query("CREATE DATABASE plant; CREATE USER shop WITH PASSWORD '123456'; GRANT WRITE ON plant TO shop");
  });
  after(() => server?.remove());

  checkContract('http influx', rig, async () => {
    assert.ok(server !== undefined);
    count += 1;
    const address = `http://127.0.0.1:${server.port}/write?db=plant&precision=s`;
    return {
      fields: { server: address, format: 'influx', username: 'shop', password: '123456' },
      forward: (place) => ({ remote_topic: `${place}${count}` }),
      // InfluxDB keeps no order of arrival. It sorts by the time in the queue.
      async stored(place) {
        const { results } = JSON.parse(await query(`SELECT n FROM plant..${place}${count}`)) as {
          results: { series?: { values: [string, number][] }[] }[];
        };
        return results[0]?.series?.[0]?.values.map(([, n]) => ({ n })) ?? [];
      },
      poison: { n: 'many' },
      refuse: (isRefusing) => query(isRefusing ? 'REVOKE WRITE ON plant FROM shop' : 'GRANT WRITE ON plant TO shop'),
      refusal: /not authorized to write/,
      ...faultsOf(server),
    };
  });
});

describe('a bridge to ClickHouse', function ndjson() {
  this.timeout(120_000);
  const rig = new EndRig();
  let server: StoreServer | undefined;
  let count = 0;
  const query = (sql: string): Promise<string> => post(`http://127.0.0.1:${server?.port}/?max_threads=1`, sql);

  before(async function start() {
    if (!existsSync(clickHouse)) skipBecause(this, 'clickhouse-server is not installed');
    server = await startClickHouse(await freePort());
  });
  after(() => server?.remove());

  checkContract('http ndjson at ClickHouse', rig, async () => {
    assert.ok(server !== undefined);
    const table = `t${(count += 1)}`;
    // The address names one table, so a column tells the places apart. The end has no code for an unknown value of an Enum.
    const columns = "place String, n Int32, text Enum8('good' = 1, 'new' = 2)";
    await query(`CREATE TABLE ${table} (${columns}) ENGINE = MergeTree ORDER BY place`);
    const address = `http://127.0.0.1:${server.port}/?query=INSERT INTO ${table} FORMAT JSONEachRow`;
    return {
      fields: { server: address, format: 'ndjson', health_path: '/ping' },
      forward: (place) => ({ value: { place: `'${place}'`, n: 'value.n', text: 'value.text' } }),
      async stored(place) {
        const text = await query(`SELECT n FROM ${table} WHERE place = '${place}'`);
        return text
          .split('\n')
          .slice(0, -1)
          .map((n) => ({ n }));
      },
      poison: { n: -1, text: 'odd' },
      refuse: (isRefusing) => query(`${isRefusing ? 'DETACH' : 'ATTACH'} TABLE ${table}`),
      refusal: /doesn't exist/,
      ...faultsOf(server),
    };
  });
});
