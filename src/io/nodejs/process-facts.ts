import { hostname, networkInterfaces, userInfo } from 'node:os';
import type { ProcessFacts } from '../../base/process-facts.js';

/**
 * Reads information about this process and its machine. The MAC address is that of the external interface with the
 * address `host`, or else of the first external interface.
 */
export function readProcessFacts(host: string): ProcessFacts {
  const all = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  const cards = all.filter(({ internal }) => !internal);
  return {
    hostName: hostname(),
    addresses: (cards.length > 0 ? cards : all).map(({ address }) => address),
    mac: (cards.find(({ address }) => address === host) ?? cards[0])?.mac ?? '',
    pid: process.pid,
    platform: process.platform,
    nodeVersion: process.versions.node,
    startedAtMs: Math.round(performance.timeOrigin),
  };
}

/** The login name of the person who has started this process, if its environment has one. */
export function readUserName(): string | undefined {
  const { env } = process;
  return env['SUDO_USER'] ?? env['USER'] ?? env['USERNAME'];
}

/** The name of the operating system user that this process runs as. */
export function readProcessUser(): string | undefined {
  try {
    return userInfo().username;
  } catch {
    // A container may run under a UID that has no user name.
    return undefined;
  }
}
