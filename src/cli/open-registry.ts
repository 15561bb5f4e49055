import { ClusterError } from '../core/errors.js';
import { copyRegistry } from '../state/registry/client/copy-registry.js';
import { NodeClock } from '../io/nodejs/node-clock.js';
import type { RegistryGuest } from '../node/connect-registry.js';
import { readRegistryConfig } from '../state/registry/registry-config.js';
import type { GuestFlags } from './guest-commands.js';
import { readVariable } from '../config/settings.js';
import { findGuestSecurity } from './node-config.js';
import { type RegistryFlags, toWhole } from './registry-commands.js';
import type { Terminal } from './terminal.js';

/** A registry by the address of a node that knows its voters, or by a file that names another server. */
export type RegistryPlace = { readonly address: string } | { readonly file: string };

/** The file of `--registry-config` or its variable. */
export function findRegistryFile(flags: { readonly registryConfig?: string }, { env }: Terminal): string | undefined {
  return flags.registryConfig ?? readVariable(env, 'SCALEBUS_REGISTRY_CONFIG');
}

/** Connects to a registry while `use` runs. */
export async function withRegistry(
  place: RegistryPlace,
  flags: GuestFlags & RegistryFlags,
  { env }: Terminal,
  use: (guest: RegistryGuest) => Promise<void>,
): Promise<void> {
  const { connectRegistry, connectStore } = await import('../node/connect-registry.js');
  const times = {
    timeoutMs: toWhole(flags.timeout, 'timeout') ?? 10_000,
    sessionMs: toWhole(flags.session, 'session') ?? 10_000,
  };
  const guest =
    'file' in place
      ? await connectStore({ ...times, ...(await readRegistryConfig(place.file, env)) })
      : await connectRegistry({
          ...place,
          ...times,
          ...findGuestSecurity(env),
          key: flags.key ?? readVariable(env, 'SCALEBUS_KEY'),
        });
  try {
    await use(guest);
  } finally {
    await guest.stop();
  }
}

/** The flags of `scalebus registry copy`. */
export interface CopyFlags extends GuestFlags {
  readonly from: string;
  readonly to: string;
  readonly follow?: boolean;
  readonly overwrite?: boolean;
  readonly resetTokens?: boolean;
}

/** `scalebus registry copy`. */
export async function copyKeys(flags: CopyFlags, terminal: Terminal): Promise<void> {
  const { from, to, follow = false, overwrite = false, resetTokens = false } = flags;
  if (from === to) throw new ClusterError('invalid-options', '--from and --to must be different registries');
  const options = { clock: new NodeClock(), overwrite, resetTokens, report: (line: string) => terminal.line(line) };
  await withRegistry(toPlace(from), flags, terminal, (source) =>
    withRegistry(toPlace(to), flags, terminal, (target) =>
      copyRegistry(source.registry, target.registry, follow ? { ...options, until: terminal.signal } : options),
    ),
  );
}

function toPlace(text: string): RegistryPlace {
  return /:\d+$/.test(text) ? { address: text } : { file: text };
}
