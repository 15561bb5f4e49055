import { timeToText } from '../../../base/date-text.ts';
import { packageVersion } from '../../../base/version.ts';
import type { BrokerCounters } from '../broker-counters.ts';

/** Byte counters of admitted clients, for whole packets and for payloads. They only grow. */
export interface Traffic {
  bytesIn: number;
  bytesOut: number;
  payloadIn: number;
  payloadOut: number;
}

/** The input from which the `$SYS` values are computed. */
export interface SysSnapshot {
  readonly counters: Readonly<BrokerCounters>;
  readonly traffic: Readonly<Traffic>;
  /** This node. */
  readonly node: string;
  /** All nodes with a broker. */
  readonly nodes: readonly string[];
  readonly uptimeMs: number;
  readonly wallMs: number;
}

type Values = Readonly<Record<string, string | number>>;

/**
 * Computes the `$SYS` values of mosquitto and EMQX. It keeps the maxima and moving averages from one call to the next.
 */
export class SysValues {
  readonly #highest = new Map<string, number>();
  /** The last total of each load, and its averages for each of `loadMinutes`. */
  readonly #loads = new Map<string, { readonly total: number; readonly averages: readonly number[] }>();
  #readAtMs = 0;

  /** Returns the current value of each topic. */
  read(snapshot: SysSnapshot): ReadonlyMap<string, string> {
    const groups: readonly (readonly [string, Values])[] = [
      ['$SYS/broker/', this.#readMosquitto(snapshot)],
      ['$SYS/broker/load/', this.#readLoads(snapshot)],
      ['$SYS/', { brokers: snapshot.nodes.toSorted().join() }],
      [`$SYS/brokers/${toLevel(snapshot.node)}/`, this.#readEmqx(snapshot)],
    ];
    return new Map(
      groups.flatMap(([prefix, values]) =>
        Object.entries(values).map(([name, value]) => [prefix + name, String(value)]),
      ),
    );
  }

  #readMosquitto({ counters, traffic, uptimeMs }: SysSnapshot): Values {
    const { clients, sessions, sessionsAway, retained, delayed, messagesIn, messagesOut } = counters;
    return {
      version: `scalebus ${packageVersion}`,
      uptime: `${Math.floor(uptimeMs / 1000)} seconds`,
      'clients/connected': clients,
      'clients/active': clients,
      'clients/disconnected': sessionsAway,
      'clients/inactive': sessionsAway,
      'clients/total': sessions,
      'clients/maximum': this.#updateMax('connections', clients),
      'clients/expired': counters.sessionsExpired,
      'subscriptions/count': counters.subscriptions,
      'retained messages/count': retained,
      'messages/stored': retained + delayed,
      'store/messages/count': retained + delayed,
      'store/messages/bytes': counters.retainedBytes + counters.delayedBytes,
      'messages/received': messagesIn,
      'messages/sent': messagesOut,
      'bytes/received': traffic.bytesIn,
      'bytes/sent': traffic.bytesOut,
      'publish/messages/received': messagesIn,
      'publish/messages/sent': messagesOut,
      'publish/messages/dropped': droppedOf(counters),
      'publish/bytes/received': traffic.payloadIn,
      'publish/bytes/sent': traffic.payloadOut,
    };
  }

  /** Computes the loads. Each is a rate per minute, as an exponential moving average. */
  #readLoads({ counters, traffic, uptimeMs }: SysSnapshot): Values {
    // `postponed` counts the connections that were closed without a CONNACK, so that their clients retry.
    const { connected, refused, postponed, messagesIn, messagesOut } = counters;
    const totals = {
      connections: connected,
      sockets: connected + refused + postponed,
      'bytes/received': traffic.bytesIn,
      'bytes/sent': traffic.bytesOut,
      'messages/received': messagesIn,
      'messages/sent': messagesOut,
      'publish/received': messagesIn,
      'publish/sent': messagesOut,
      'publish/dropped': droppedOf(counters),
    };
    const minutes = (uptimeMs - this.#readAtMs) / 60_000;
    this.#readAtMs = uptimeMs;
    const values: Record<string, string> = {};
    for (const [name, total] of Object.entries(totals)) {
      const last = this.#loads.get(name);
      const rate = minutes > 0 ? (total - (last?.total ?? 0)) / minutes : 0;
      const averages = loadMinutes.map(
        (span, index) => rate + Math.exp(-minutes / span) * ((last?.averages[index] ?? 0) - rate),
      );
      this.#loads.set(name, { total, averages });
      for (const [index, average] of averages.entries()) {
        values[`${name}/${loadMinutes[index]}min`] = average.toFixed(2);
      }
    }
    return values;
  }

  #readEmqx({ counters, traffic, uptimeMs, wallMs }: SysSnapshot): Values {
    const { clients: connections, sessions, subscriptions, retained, delayed } = counters;
    const stats = Object.entries({ connections, sessions, subscriptions, retained, delayed }).flatMap(
      ([name, count]): [string, number][] => [
        [`stats/${name}/count`, count],
        [`stats/${name}/max`, this.#updateMax(name, count)],
      ],
    );
    return {
      version: packageVersion,
      sysdescr: 'scalebus',
      uptime: Math.floor(uptimeMs),
      datetime: timeToText(wallMs),
      ...Object.fromEntries(stats),
      'metrics/bytes/received': traffic.bytesIn,
      'metrics/bytes/sent': traffic.bytesOut,
      'metrics/messages/received': counters.messagesIn,
      'metrics/messages/sent': counters.messagesOut,
      'metrics/messages/dropped': droppedOf(counters),
      'metrics/client/connected': counters.connected,
    };
  }

  #updateMax(name: string, value: number): number {
    const highest = Math.max(value, this.#highest.get(name) ?? 0);
    this.#highest.set(name, highest);
    return highest;
  }
}

/** The time spans of the moving averages, as in mosquitto. */
const loadMinutes = [1, 5, 15] as const;

/**
 * Converts a name to one topic level. `%`, `/` and wildcards are escaped, so that it cannot reach the topics of another
 * name.
 */
export function toLevel(name: string): string {
  return name.replaceAll(/[%/+#]/g, encodeURIComponent);
}

function droppedOf(counters: Readonly<BrokerCounters>): number {
  const { droppedFull, droppedExpired, droppedTooLarge, droppedNotReading, droppedRefused } = counters;
  return droppedFull + droppedExpired + droppedTooLarge + droppedNotReading + droppedRefused;
}
