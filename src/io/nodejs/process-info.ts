import { hostname, networkInterfaces, userInfo } from 'node:os';
import type { ProcessFacts } from '../../base/process-info.ts';

/**
 * Reads information about this process and its machine. The MAC address is that of the external interface with the
 * address `host`, or else of the first external interface.
 */
export function readProcessInfo(host: string): ProcessFacts {
  const all = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  const external = all.filter(({ internal }) => !internal);
  return {
    hostName: hostname(),
    addresses: (external.length > 0 ? external : all).map(({ address }) => address),
    mac: (external.find(({ address }) => address === host) ?? external[0])?.mac ?? '',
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
