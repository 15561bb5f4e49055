import { addressToText, findAddress } from '../../base/address.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import type { ConfLine, ConfSection } from './mosquitto-lines.ts';

/** A listener in the form of a scalebus config file. */
export interface ImportedListener {
  readonly section: ConfSection;
  /** The listener's address, certificates and mount point (a prefix for the topics of its clients). */
  readonly endpoint: { readonly url: string };
  /** Who may connect, and with which permissions. */
  readonly access: object;
}

/**
 * Converts a listener of a mosquitto.conf, for `scalebus import`. `section` has the listener's own lines. `shared` is
 * the section with its authentication options: its own if `per_listener_settings` is on, and otherwise the global one.
 * Returns `undefined`, and skips its lines, if the converted listener would admit other clients than it does in
 * mosquitto.
 *
 * `take` reads an option and marks its line as converted, `skip` reports lines as left out, and `note` prints advice
 * for the user.
 */
export function convertListener(
  section: ConfSection,
  { shared: authSection, all: globalSection }: { readonly shared: ConfSection; readonly all: ConfSection },
  note: (text: string) => void,
): ImportedListener | undefined {
  const needsCertificate = section.take('require_certificate')?.flag() === true;
  const tls = readTls(section, needsCertificate);
  if (typeof tls === 'string') {
    section.skip(tls);
    return undefined;
  }
  const authenticatesByCertificate = usesCertificateIdentity(section) && tls !== undefined;
  const isWebSocket = section.take('protocol')?.choice('mqtt', 'websockets') === 'websockets';
  const url = readUrl(section, `${isWebSocket ? 'ws' : 'mqtt'}${tls === undefined ? '' : 's'}`);
  if (url.startsWith('unix:') && (isWebSocket || tls !== undefined)) {
    section.skip('a Unix socket has neither TLS nor WebSocket here');
    return undefined;
  }
  const mountPoint = readMountPoint(section.take('mount_point'), note);
  const isLocalOnly = section.take('listener', 'port', 'bind_address') === undefined;
  if (isLocalOnly) note('the file has no listener, so only clients on this machine can connect');
  warnIfDualStack(url, note);
  const hasPlugin = warnIfPlugin([...authSection.lines, ...globalSection.lines], note);
  const aclFile = authSection.take('acl_file')?.path();
  // If clients log in by certificate, the password options have no effect. They are still read, so that they are not
  // reported as left out, but the result and its notes are discarded.
  const logins = readLogins(
    authSection,
    { isLocalOnly, hasPlugin },
    authenticatesByCertificate ? () => undefined : note,
  );
  return {
    section,
    endpoint: { url, ...withoutUndefined({ tls, mountPoint }) },
    access: {
      ...(authenticatesByCertificate ? { logins: [{ kind: 'certificate' }] } : logins),
      ...withoutUndefined({ aclFile }),
    },
  };
}

function warnIfDualStack(url: string, note: (text: string) => void): void {
  if (!url.includes('//[::]:')) return;
  note('A LISTENER ON :: NOW ALSO TAKES IPV4; give it one address, or close that in a firewall');
}

/**
 * Returns true, and adds a warning, if a plugin is configured. The plugin may have refused clients and topics that are
 * now allowed.
 */
function warnIfPlugin(lines: readonly ConfLine[], note: (text: string) => void): boolean {
  const hasPlugin = lines.some(({ option }) => /^(?:auth_|global_)?plugin$/.test(option));
  if (hasPlugin) note('WHAT A PLUGIN HAS REFUSED IS NOW ALLOWED to users who can log in; give its rules as aclFile');
  return hasPlugin;
}

/**
 * Returns the TLS options, `undefined` for a plain listener, or a string with the reason why the listener is skipped.
 */
function readTls(section: ConfSection, needsCertificate: boolean): object | string | undefined {
  const [cert, key, ca, crl] = ['certfile', 'keyfile', 'cafile', 'crlfile'].map((name) => section.take(name));
  if (cert === undefined || key === undefined) {
    if (section.take('psk_hint') !== undefined) return 'its listener needs pre-shared keys, which are not available';
    const isPlain = (cert ?? key) === undefined && !needsCertificate;
    for (const line of [ca, crl]) line?.skip('its listener has no certfile');
    return isPlain ? undefined : 'its listener is missing certfile or keyfile';
  }
  const serverCertificate = { cert: cert.path(), key: key.path() };
  if (!needsCertificate) {
    if (usesCertificateIdentity(section)) {
      return 'its listener takes users from certificates, but has no require_certificate';
    }
    for (const line of [ca, crl]) line?.skip('without require_certificate no client is asked for a certificate');
    return serverCertificate;
  }
  if (ca === undefined) return 'its listener needs the authorities of its clients in one file, as cafile';
  return { ...serverCertificate, ca: ca.path(), ...withoutUndefined({ crl: crl?.path() }) };
}

function readUrl(section: ConfSection, scheme: string): string {
  const listener = section.take('listener');
  if (listener === undefined) return `${scheme}://${readDefaultListenerAddress(section)}`;
  const [port, hostOrPath] = [listener.number(0, 65_535), listener.words[1]];
  if (port > 0) return `${scheme}://${toAddress(listener, chooseHost(section, hostOrPath), port)}`;
  if (hostOrPath === undefined) throw listener.createError('the path of a socket after the port 0');
  return `unix:${listener.path(hostOrPath)}`;
}

/** Reads the address of the default listener. Without `port` and `bind_address`, mosquitto listens only on loopback. */
function readDefaultListenerAddress(section: ConfSection): string {
  const [portLine, hostLine] = [section.take('port'), section.take('bind_address')];
  const line = hostLine ?? portLine;
  const host = chooseHost(section, hostLine?.words[0]);
  return line === undefined ? '127.0.0.1:1883' : toAddress(line, host, portLine?.number(1, 65_535) ?? 1883);
}

function chooseHost(section: ConfSection, configuredHost: string | undefined): string {
  const isIpv6 = section.take('socket_domain')?.choice('ipv4', 'ipv6') === 'ipv6';
  const bindInterface = section.take('bind_interface');
  // scalebus cannot bind to an interface by name, so fall back to loopback instead of exposing the listener.
  bindInterface?.skip('ITS LISTENER IS ON LOOPBACK NOW; put the address of this interface into its url');
  return bindInterface === undefined ? (configuredHost ?? (isIpv6 ? '::' : '0.0.0.0')) : '127.0.0.1';
}

function toAddress(line: ConfLine, host: string, port: number): string {
  const address = addressToText({ host, port });
  if (/^[\w.:%-]+$/.test(host) && findAddress(address) !== undefined) return address;
  throw line.createError('a host name or an IP address');
}

function readMountPoint(line: ConfLine | undefined, note: (text: string) => void): string | undefined {
  const prefix = line?.value();
  if (line === undefined || prefix === undefined) return undefined;
  if (/[+#]|^\$/.test(prefix)) throw line.createError('the beginning of a topic, without wildcards and $');
  if (prefix.endsWith('/')) return prefix;
  note(`a mount point must end with a slash, so the topics of mount_point ${prefix} now begin with ${prefix}/`);
  return `${prefix}/`;
}

/** Whether the listener takes the user name from the client's certificate. */
function usesCertificateIdentity(section: ConfSection): boolean {
  if (section.take('use_identity_as_username')?.flag() === true) return true;
  const subject = section.take('use_subject_as_username');
  if (subject?.flag() !== true) return false;
  subject.skip('the user is now the common name of the certificate; change the users in the ACL file');
  return true;
}

function readLogins(
  authSection: ConfSection,
  { isLocalOnly, hasPlugin }: { readonly isLocalOnly: boolean; readonly hasPlugin: boolean },
  note: (text: string) => void,
): object {
  const file = authSection.take('password_file')?.path();
  const anonymous = authSection.take('allow_anonymous');
  const allowsAnonymous = anonymous?.flag() ?? isLocalOnly;
  if (hasPlugin && allowsAnonymous) anonymous?.skip('the plugin that limited such clients is missing');
  const anonymousAccess = allowsAnonymous && !hasPlugin ? { allowAnonymous: true } : undefined;
  if (file !== undefined) return { logins: [{ kind: 'password-file', file }], ...anonymousAccess };
  if (anonymousAccess !== undefined) return anonymousAccess;
  note('a listener has neither passwords nor anonymous clients, so it admits only accounts; see scalebus account add');
  return { logins: [{ kind: 'accounts' }] };
}
