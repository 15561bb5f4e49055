import type { WithRegistry } from '../state/registry/commands/registry-commands.js';
import { readRegistryConfig } from '../state/registry/registry-config.js';
import { findGuestSecurity } from './node-config.js';

/** Connects to a registry while `use` runs. */
export const withRegistry: WithRegistry = async ({ terminal: { env }, variable }, target, use) => {
  const { connectRegistry, connectStore } = await import('../node/connect-registry.js');
  const { key = variable('SCALEBUS_KEY'), timeoutMs = 10_000, sessionMs = 10_000 } = target;
  const guest =
    'file' in target
      ? await connectStore({ timeoutMs, sessionMs, ...(await readRegistryConfig(target.file, env)) })
      : await connectRegistry({ address: target.address, timeoutMs, sessionMs, ...findGuestSecurity(env), key });
  try {
    await use(guest);
  } finally {
    await guest.stop();
  }
};
