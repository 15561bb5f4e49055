/** Finds the reports that another broker has acknowledged. */
import { readFileSync } from 'node:fs';
import { connect, type MqttClient } from 'mqtt';
import { until } from '../../harness/clock.ts';
import { type Site, type System, toUrl } from './site.ts';

export const collector = { username: 'collector', password: 'pw-of-collector' };

/** A plain broker keeps the reports for a persistent session, whose client is offline until the check. */
export function createCollector(
  site: Site,
  port: number,
): Required<Pick<System, 'prepare' | 'readNumbers' | 'disconnect' | 'close'>> {
  const numbers: number[] = [];
  let client: MqttClient | undefined;
  const open = async (): Promise<MqttClient> => {
    const session = { clientId: collector.username, clean: false, reconnectOnConnackError: true, ...collector };
    const opened = connect(toUrl(site, port), { ...session, ...(site.tls && { ca: readFileSync(site.tls.cert) }) });
    client = opened;
    opened.on('error', ({ message }) => console.error(`the collector tries again: ${message}`));
    opened.on('message', (_topic, payload) => numbers.push((JSON.parse(payload.toString()) as { n: number }).n));
    await until('the login of the collector', () => opened.connected, 60_000, 100);
    return opened;
  };
  const disconnect = async (): Promise<void> => {
    await client?.endAsync();
    client = undefined;
  };
  return {
    prepare: async () => {
      const opened = await open();
      await opened.subscribeAsync('boiler/+/report', { qos: 1 });
      await disconnect();
    },
    readNumbers: async () => {
      if (client === undefined) await open();
      return numbers;
    },
    disconnect,
    close: () => void client?.end(true),
  };
}

/**
 * Resolves when three replicas have reached the position that the foremost one had at the call. `readPositions` gives the last position that each
 * replica has written.
 */
export async function untilReplicated(
  readPositions: () => Promise<readonly number[]>,
  patienceMs = 60_000,
): Promise<void> {
  let end: number | undefined;
  const hasAll = async (): Promise<boolean> => {
    const positions = (await readPositions()).filter(Number.isFinite);
    const wanted = (end ??= Math.max(0, ...positions));
    return positions.filter((position) => position >= wanted).length === 3;
  };
  await until('three complete replicas of the reports', hasAll, patienceMs, 500);
}
