/**
 * Hooks and helpers for the console pages that show alarms. They load the active alarms, and what is needed to display
 * them: the labels of each alarm's device, such as `site=north`, and its product model, which has the titles and units
 * of its properties.
 */
import { useRef } from 'preact/hooks';
import { alarmToDevice } from '../../../src/cluster/access/alarm-device.ts';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import { findDisplayName, listOtherLabels } from '../../../src/features/devices/api/display-name.ts';
import type { ProductModel } from '../../../src/features/devices/api/product.ts';
import { type Alarm, type AlarmPage, alarmSeverities } from '../../../src/features/rules/api/rule-state.ts';
import { address } from '../../data/addresses.ts';
import { get, type Loaded, useApi } from '../../data/api.ts';
import { canRead } from '../../data/session.ts';
import { useLoad } from '../../data/use-load.ts';
import { runOnEach } from '../devices/run-on-each.ts';

/** Returns the `product/id` of the alarm's device, or `undefined` if the alarm does not belong to a device. */
export function findDevice(alarm: Alarm): string | undefined {
  const name = alarmToDevice(alarm);
  return /^[^/]+\/./s.test(name) ? name : undefined;
}

/** Sorts by severity, highest first, and then by time, newest first. */
export function compareUrgency(left: Alarm, right: Alarm): number {
  return (
    alarmSeverities.indexOf(left.severity) - alarmSeverities.indexOf(right.severity) || right.raisedMs - left.raisedMs
  );
}

/** Polls the active alarms, up to the maximum page size. Loads nothing if the session may not read alarms. */
export function useActiveAlarms(session: SessionInfo): Loaded<AlarmPage> {
  return useApi(canRead(session, 'alarms') ? address('alarms', { limit: 1000 }) : undefined, 5000);
}

/** Returns a function that finds the product model of a device. It finds none if the session may not read devices. */
export function useModels(session: SessionInfo): (device: string | undefined) => ProductModel | undefined {
  const { data } = useApi(canRead(session, 'devices') ? address('products') : undefined, 0);
  return (device) => data?.find(({ name }) => device?.startsWith(`${name}/`));
}

type Labels = Readonly<Record<string, string>>;

/** The labels of a device, formatted for display. */
export interface DeviceCaption {
  readonly displayName?: string | undefined;
  /** All labels other than the display name, on one line. */
  readonly line: string;
}

/**
 * Loads the labels of the given devices, if the session may read them, and returns a lookup function. Each device is
 * fetched once, and stays cached as long as it is in the list.
 */
export function useLabels(
  session: SessionInfo,
  deviceNames: readonly (string | undefined)[],
): (device: string | undefined) => DeviceCaption | undefined {
  const devices = new Set(canRead(session, 'devices') ? deviceNames.filter((one) => one !== undefined) : []);
  const cache = useRef(new Map<string, DeviceCaption>()).current;
  const read = async (device: string): Promise<void> => {
    const { labels = {} } = await get(address('devices/get', { device }));
    cache.set(device, { displayName: findDisplayName(labels), line: labelsToLine(labels) });
  };
  const load = async (): Promise<ReadonlySet<string>> => {
    for (const device of cache.keys()) if (!devices.has(device)) cache.delete(device);
    const missing = [...devices].filter((device) => !cache.has(device));
    const { failures } = await runOnEach(missing, read, { signal: AbortSignal.timeout(60_000) });
    return new Set(failures.map(({ item }) => item));
  };
  const failed = useLoad(JSON.stringify([...devices].toSorted()), load, 0).data;
  return (device = '') => (failed?.has(device) === true ? { line: 'Its labels were not read.' } : cache.get(device));
}

/** Formats labels on one line. `site` comes first, because the line may be truncated. */
function labelsToLine(labels: Labels): string {
  const { site, ...others } = Object.fromEntries(listOtherLabels(labels));
  const pairs = Object.entries({ site, ...others }).flatMap(([label, text]) => (text ? `${label}=${text}` : []));
  return pairs.join(', ');
}
