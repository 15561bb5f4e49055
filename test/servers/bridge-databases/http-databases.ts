/** Debian's InfluxDB and ClickHouse on loopback. */
import { freePort } from '../../../bench/harness/ports.ts';
import type { StoreServer } from '../../../bench/harness/store-servers.ts';
import { startServer } from '../small-server.ts';

/** The program of ClickHouse. */
export const clickHouse = '/usr/sbin/clickhouse-server';

/** Starts an empty InfluxDB. `http` has further lines for that section of its file. */
export async function startInflux(port: number, http = ''): Promise<StoreServer> {
  const conf = `reporting-enabled = false\nreporting-disabled = true\nbind-address = "127.0.0.1:${await freePort()}"\n[meta]\ndir = "meta"\n[data]\ndir = "data"\nwal-dir = "wal"\n[http]\nbind-address = "127.0.0.1:${port}"\n${http}`;
  return startServer(port, ['influxd', '-config', 'conf'], { conf });
}

/** Starts an empty ClickHouse that needs no login. */
export function startClickHouse(port: number): Promise<StoreServer> {
  const user = '<password/><networks><ip>127.0.0.1</ip></networks><profile>default</profile><quota>default</quota>';
  const conf = `<yandex><listen_host>127.0.0.1</listen_host><http_port>${port}</http_port><path>./</path><mark_cache_size>1000000</mark_cache_size>
    <logger><console>1</console></logger><profiles><default/></profiles><quotas><default/></quotas><users><default>${user}</default></users></yandex>`;
  return startServer(port, [clickHouse, '--config-file=config.xml'], { 'config.xml': conf });
}
