/** Builds the `mosquitto_pub` command line with which a user can send a test report as a device. */
import { findTenant, toLoginName } from '../../../src/base/tenant-names.ts';
import type { ListenerLogin } from '../../../src/features/devices/api/device-listeners.ts';
import { nameToRef } from '../../../src/features/devices/directory/device-name.ts';
import type { FleetListeners } from '../../../src/features/devices/fleet-operations.ts';

/** An address at which a node accepts MQTT devices, with the name of that node. */
export type Listener = FleetListeners['listeners'][number];

/** The device for which a command line is built. */
export interface Sender {
  readonly device: string;
  /**
   * The prefix before `product/id` in the device's user name. It identifies the device's tenant, and is empty without a
   * tenant.
   */
  readonly userPrefix: string;
  readonly hasPassword: boolean;
  readonly hasToken: boolean;
  /** The device's password. The console knows it only right after it was set. */
  readonly password?: string | undefined;
  readonly report: unknown;
}

const unprintable = /[\p{C}\p{Zl}\p{Zp}]/u;

/** Quotes an argument for a shell. Unprintable characters become `$'\xNN'` escapes, which bash and zsh understand. */
export function quoteWord(word: string): string {
  if (/^[\w@%+:,./-]+$/.test(word)) return word;
  if (!unprintable.test(word)) return `'${word.replaceAll("'", `'\\''`)}'`;
  const escaped = word.replaceAll(/[^\w ./:,-]/gu, (one) =>
    Array.from(new TextEncoder().encode(one), (byte) => `\\x${byte.toString(16).padStart(2, '0')}`).join(''),
  );
  return `$'${escaped}'`;
}

/**
 * Returns the host to which a client should connect. For a listener on a wildcard address, the best guess is the host
 * at which its node is already reached.
 */
export function hostOf(
  { host, node, nodeHost }: Listener,
  page: { readonly node: string; readonly host: string },
): string {
  if (host !== '0.0.0.0' && host !== '::') return host;
  return node === page.node || nodeHost === undefined ? page.host.replaceAll(/[[\]]/g, '') : nodeHost;
}

/**
 * Chooses how a device logs in at a listener: `none` (no user name), `device` (its name and password), `token` (its
 * access token as the user name) or `other` (such as an account or a certificate). A client without a login belongs to
 * no tenant, so `none` is never chosen for a tenant's device.
 */
export function findLogin(
  { logins }: Listener,
  { hasPassword, hasToken, userPrefix }: Pick<Sender, 'hasPassword' | 'hasToken' | 'userPrefix'>,
): ListenerLogin | undefined {
  const order: readonly ListenerLogin[] = [
    ...(hasPassword ? (['device'] as const) : []),
    ...(hasToken ? (['token'] as const) : []),
    'none',
    'device',
    'token',
    'other',
  ];
  return order.find((login) => logins.includes(login) && (login !== 'none' || userPrefix === ''));
}

/** Whether the device's product and id are valid topic levels for the JSON protocol. */
export function hasJsonTopic(device: string): boolean {
  return Object.values(nameToRef(device)).every(
    (level: string) => /^[^/+#\p{Cc}]+$/u.test(level) && level.length <= 64,
  );
}

/**
 * Returns the shell command that sends one report as the device. Uppercase words are placeholders for the user to fill
 * in.
 */
export function toConnectLine(listener: Listener, host: string, sender: Sender): string {
  const { product, id } = nameToRef(sender.device);
  const logins = {
    none: [],
    device: ['-u', sender.userPrefix + sender.device, '-P', sender.password ?? 'PASSWORD'],
    token: ['-u', toLoginName(findTenant(sender.userPrefix), 'TOKEN')],
    other: listener.needsCertificate ? [] : ['-u', 'USER', '-P', 'PASSWORD'],
  };
  const words = [
    ['mosquitto_pub', '-h', host, '-p', String(listener.port)],
    listener.scheme === 'mqtts' ? ['--cafile', 'CA.pem'] : [],
    listener.needsCertificate ? ['--cert', 'CERT.pem', '--key', 'KEY.pem'] : [],
    logins[findLogin(listener, sender) ?? 'other'],
    ['-q', '1', '-t', `${product}/${id}/report`, '-m', JSON.stringify(sender.report)],
  ];
  return words.flat().map(quoteWord).join(' ');
}
