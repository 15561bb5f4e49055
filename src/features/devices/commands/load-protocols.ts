import { ClusterError } from '../../../base/errors.ts';
import { findExportedProtocol, isModuleName } from '../api/document-protocol.ts';
import { loadDeviceProtocol, type ProtocolSource } from '../products/load-protocol.ts';
import type { DeviceProtocol } from '../api/device.ts';
import { importModule } from '../../../host/commands/import-module.ts';

/** Combines the built-in protocols, profiles and modules named on a command line into one protocol. */
export async function loadProtocols(
  sourceNames: readonly ProtocolSource[],
  warn?: (warning: string) => void,
): Promise<DeviceProtocol> {
  const sources = sourceNames.map(async (source) => {
    if (typeof source !== 'string' || !isModuleName(source)) return source;
    const protocol = findExportedProtocol(await importModule(source));
    if (protocol !== undefined) return protocol;
    throw new ClusterError(
      'invalid-options',
      `${source} has no protocol; write export const protocol = defineDeviceProtocol(…)`,
    );
  });
  return loadDeviceProtocol(await Promise.all(sources), { warn });
}
