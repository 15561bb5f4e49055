import { errorText, readField, withoutCode } from '../../../base/errors.ts';
import type { GuestCommandRuntime } from '../../../host/commands/command.ts';
import { findName } from '../directory/device-name.ts';
import { listWire } from '../operations.ts';
import { findDisplayName } from './display-name.ts';

/**
 * Fetches the display names of up to 1,000 devices for CLI output. The output is correct without them, so a failure
 * only prints a hint.
 */
export async function readDisplayNames(
  work: GuestCommandRuntime,
  names: readonly string[],
): Promise<ReadonlyMap<string, string | undefined>> {
  const devices = [...new Set(names.flatMap((name) => findName(name) ?? []))];
  try {
    if (devices.length === 0 || (await work.nodesOf(listWire.service)).length === 0) return new Map();
    const page = await work.call(listWire, { devices, limit: devices.length }, { timeoutMs: 3000 });
    return new Map(page.devices.map(({ device, labels }) => [device, findDisplayName(labels)]));
  } catch (error) {
    // An account may have permission for alarms but not for devices.
    if (readField(error, 'code') !== 'unauthorized') {
      work.hint(`the display names were not read: ${withoutCode(errorText(error))}`);
    }
    return new Map();
  }
}
