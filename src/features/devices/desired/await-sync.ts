/**
 * Helpers of the command `device want`, which sets desired values: the values that the cluster writes to devices until
 * they report them. Its target is one device, a product or a label. With `--wait`, the command follows the devices
 * until they have the values.
 */
import { ClusterError } from '../../../base/errors.ts';
import { hasFields } from '../../../base/value-paths.ts';
import type { GuestCommandRuntime } from '../../../host/commands/command.ts';
import type { DeviceFilter, DeviceState, WantedState } from '../api.ts';
import { nameToRef } from '../directory/device-name.ts';
import type { Values } from './machine/desired-spec.ts';
import { toTarget } from './desired-checks.ts';

type Count = (filter: DeviceFilter) => Promise<Readonly<Record<DeviceState, number>>>;

const pauseMsMin = 500;

/** Validates the `values` argument of `device want`. Throws `invalid-value`. */
export function toValues(values: unknown): Values {
  if (hasFields(values)) return values;
  throw new ClusterError('invalid-value', `give the desired values as a JSON object, such as '{"limit":80}'`);
}

/** The warning for a property that no model has. */
export function unlistedToLine(property: string): string {
  const name = JSON.stringify(property);
  return `warning: no product has the property ${name}, so no device with a model gets it; remove it with {${name}:null}`;
}

/** Shows progress until no online device of a target is pending. Rejects if a device has refused, or on timeout. */
export async function awaitSync(
  work: GuestCommandRuntime,
  target: string,
  waitMs: number,
  count: Count,
): Promise<void> {
  const { terminal } = work;
  const { clock } = terminal;
  const endMs = clock.now() + waitMs;
  const filter = toFilter(target);
  const countAll = async (syncState: WantedState): Promise<{ all: number; online: number }> => {
    const counts = await count({ ...filter, wanted: syncState });
    return { all: Object.values(counts).reduce((sum, one) => sum + one, 0), online: counts.online };
  };
  for (let shown = ''; ;) {
    const begunMs = clock.now();
    // Count in this order, so that a device whose write finishes in between is not missed.
    const [pending, refused, synced] = [
      await countAll('pending'),
      await countAll('refused'),
      await countAll('in-sync'),
    ];
    const sums = {
      inSync: synced.all,
      pending: pending.online,
      // Pending devices that are not online. The command does not wait for them.
      away: pending.all - pending.online,
      refused: refused.all,
    };
    const text = `${sums.inSync} in sync, ${sums.pending} pending, ${sums.away} away, ${sums.refused} refused`;
    if (sums.pending === 0) {
      work.print(sums, text);
      if (sums.refused === 0) return;
      const who = sums.refused === 1 ? 'one device has' : `${sums.refused} devices have`;
      throw new ClusterError('remote', `${who} refused; see scalebus device ls --wanted refused`);
    }
    if (clock.now() >= endMs || terminal.signal.aborted) {
      throw new ClusterError('deadline-exceeded', `${text}; the cluster continues without this command`);
    }
    if (text !== shown) terminal.note(text);
    shown = text;
    // A count reads all records, so pause long enough to leave most of the time to the writes.
    await work.pause(Math.min(endMs - clock.now(), Math.max(pauseMsMin, 3 * (clock.now() - begunMs))));
  }
}

function toFilter(target: string): DeviceFilter {
  const { kind, name } = toTarget(target);
  if (kind === 'device') return { devices: [name] };
  if (kind === 'product') return { product: nameToRef(name).product };
  const at = name.indexOf('=');
  return { labels: { [name.slice(0, at)]: name.slice(at + 1) } };
}
