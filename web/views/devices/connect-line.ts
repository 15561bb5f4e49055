import { findTenant, toLoginName } from '../../../src/base/tenant-names.js';
import type { ListenerLogin } from '../../../src/features/devices/api/device-listeners.js';
import { nameToRef } from '../../../src/features/devices/directory/device-name.js';
import type { FleetListeners } from '../../../src/features/devices/fleet-operations.js';

/** A listener with its node. */
export type Listener = FleetListeners['listeners'][number];

/** What a line needs to know of a device. */
export interface Sender {
  readonly device: string;
  readonly userPrefix: string;
  readonly hasPassword: boolean;
  readonly hasToken: boolean;
  /** Known only right after it was set. */
  readonly password?: string | undefined;
  readonly report: unknown;
}

const unprintable = /[\p{C}\p{Zl}\p{Zp}]/u;

/** One word for a shell. A character that cannot be seen is written as its bytes, which bash and zsh understand. */
export function quoteWord(word: string): string {
  if (/^[\w@%+:,./-]+$/.test(word)) return word;
  if (!unprintable.test(word)) return `'${word.replaceAll("'", `'\\''`)}'`;
  const escaped = word.replaceAll(/[^\w ./:,-]/gu, (one) =>
    Array.from(new TextEncoder().encode(one), (byte) => `\\x${byte.toString(16).padStart(2, '0')}`).join(''),
  );
  return `$'${escaped}'`;
}

/** The host for a client. For a listener on every address, the best guess is the way by which its node is reached. */
export function hostOf(
  { host, node, nodeHost }: Listener,
  page: { readonly node: string; readonly host: string },
): string {
  if (host !== '0.0.0.0' && host !== '::') return host;
  return node === page.node || nodeHost === undefined ? page.host.replaceAll(/[[\]]/g, '') : nodeHost;
}

/** How a device logs in at a listener. Without a login a client belongs to no tenant, so a tenant's device may find none. */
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

/** Says whether the topics of the JSON protocol can name the device. */
export function hasJsonTopic(device: string): boolean {
  return Object.values(nameToRef(device)).every(
    (level: string) => /^[^/+#\p{Cc}]+$/u.test(level) && level.length <= 64,
  );
}

/** The command that sends one report as the device. Words in capitals stand for what only the user knows. */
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
