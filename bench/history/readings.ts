/** The data of the bench. Each report follows from its device and its number, so all systems get the same without a file. */
import { addHash, mixHash } from '../../src/base/hash.ts';

export const dayMs = 86_400_000;
export const days = 30;
export const reportsOfDevice = 10_000;
export const product = 'sensor';
export const properties = ['temperature', 'humidity', 'voltage'] as const;

/** The devices, and the midnight of UTC at which their first day begins. */
export interface DataSet {
  readonly devices: number;
  readonly fromMs: number;
  /** The devices report every half hour, and round nothing. Such data compresses worst. */
  readonly isSlow?: boolean;
}

/** Three readings of one device. */
export interface Report {
  readonly id: string;
  readonly timeMs: number;
  readonly properties: Readonly<Record<(typeof properties)[number], number>>;
}

const jitterMs = 2000;

/** The reports of each device. */
export function countReports({ isSlow }: DataSet): number {
  return isSlow === true ? days * 48 : reportsOfDevice;
}

/** Ids sort like their numbers. */
export function toId(device: number): string {
  return `s${String(device).padStart(6, '0')}`;
}

/** All reports in the order in which a fleet sends them. */
export function* listBatches(data: DataSet, length: number): Generator<readonly Report[]> {
  const ids = Array.from({ length: data.devices }, (_, device) => toId(device));
  let batch: Report[] = [];
  for (let n = 0; n < countReports(data); n += 1) {
    for (const [device, id] of ids.entries()) {
      if (batch.push(createReport(id, mixHash(device + 1), data, n)) < length) continue;
      yield batch;
      batch = [];
    }
  }
  if (batch.length > 0) yield batch;
}

/** A daily wave around a level of the device's own, with noise of some dozen steps of the last digit. */
function createReport(id: string, seed: number, data: DataSet, n: number): Report {
  const periodMs = (days * dayMs) / countReports(data);
  const round = data.isSlow === true ? (number: number) => number : Math.round;
  const hash = addHash(seed, n);
  const sinceMs = n * periodMs + (seed % (periodMs - jitterMs)) + (hash % jitterMs);
  const wave = Math.sin((2 * Math.PI * sinceMs) / dayMs + seed);
  return {
    id,
    timeMs: data.fromMs + sinceMs,
    properties: {
      temperature: round(1500 + (seed % 1500) + 400 * wave + 30 * noise(hash, 1)) / 100,
      humidity: round(400 + (seed % 300) - 100 * wave + 15 * noise(hash, 2)) / 10,
      voltage: round(23_000 + 200 * noise(hash, 3)) / 100,
    },
  };
}

/** From -1 to 1, most often near 0. */
function noise(hash: number, sensor: number): number {
  const bits = addHash(hash, sensor);
  return ((bits & 0xffff) + (bits >>> 16)) / 0xffff - 1;
}
