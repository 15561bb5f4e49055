import { addressToText, findAddress } from '../../base/address.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { parseFilter } from '../../io/mqtt/machine/topic-filter.ts';
import { allocateName, type Note, toTlsFiles, toVariable, unlessEmpty } from './bridge-resource.ts';
import type { ConfLine, ConfSection } from './mosquitto-lines.ts';

/**
 * Converts a `connection` section of a mosquitto.conf to a bridge resource, for `scalebus import`. The bridge gets a
 * name that is not in `names` yet, and `note` prints advice for the user. Returns `undefined` if the bridge is skipped.
 *
 * `section.take` reads an option and marks its line as converted. `skip` reports lines as left out, with a reason.
 */
export function convertBridge(section: ConfSection, names: Set<string>, note: Note): object | undefined {
  const routes = section.takeAll('topic').flatMap(readRoute);
  const addresses = section.take('address', 'addresses');
  const usesPreSharedKeys = section.take('bridge_psk', 'bridge_identity') !== undefined;
  if (addresses === undefined || routes.length === 0 || usesPreSharedKeys) {
    section.skip(`its bridge ${usesPreSharedKeys ? 'needs pre-shared keys' : 'has no address or no topic'}`);
    return undefined;
  }
  const name = allocateName(section.take('connection')?.value() ?? '', names);
  const tls = readTls(section, name, note);
  const [server, ...others] = readServers(addresses, tls === undefined ? 'mqtt' : 'mqtts');
  const retain = section.take('bridge_outgoing_retain')?.flag() === false ? { retain: false } : {};
  const toForward = (item: object): object => ({ ...item, ...retain });
  const forwards = routes.flatMap(({ direction, item }) => (direction === 'in' ? [] : toForward(item)));
  const subscription = routes.filter(({ direction }) => direction !== 'out').map(({ item }) => item);
  return withoutUndefined({
    kind: 'bridge',
    name,
    server,
    backupServer: unlessEmpty(others),
    tls: tls === undefined || Object.keys(tls).length === 0 ? undefined : tls,
    ...readLogin(section, name, note),
    ...readConnection(section),
    forwards: unlessEmpty(forwards),
    subscription: unlessEmpty(subscription),
  });
}

function readServers(line: ConfLine, scheme: string): readonly string[] {
  if (line.words.length === 0) throw line.createError('HOST:PORT');
  return line.words.map((word) => {
    // mosquitto writes an IPv6 address without brackets, and always with a port.
    const address = findAddress(word.replace(/^([\da-f]*:[\da-f:.]*):(\d+)$/i, '[$1]:$2'), 1883);
    if (address === undefined || !/^[\w.:-]+$/.test(address.host)) throw line.createError('HOST:PORT');
    return `${scheme}://${addressToText(address)}`;
  });
}

/** `topic PATTERN [[[out | in | both] QOS] LOCAL-PREFIX REMOTE-PREFIX]` */
function readRoute(line: ConfLine): readonly { readonly direction: string; readonly item: object }[] {
  const words = line.words.map((word) => (word === '""' ? '' : word));
  const [pattern = '', directionWord = 'out', qosWord, localPrefix = '', remotePrefix = ''] = words;
  const direction = directionWord.toLowerCase();
  if (!['out', 'in', 'both'].includes(direction)) throw line.createError('out, in or both after the topic');
  // The arguments of `number` are the minimum, the maximum and the index of the word.
  const qos = qosWord === undefined ? 0 : line.number(0, 2, 2);
  const [localTopic = '', remoteTopic = ''] = [localPrefix, remotePrefix].map((prefix) => prefix + pattern);
  if (/[+#]/.test(localPrefix + remotePrefix) || localTopic === '' || remoteTopic === '') {
    throw line.createError('a topic filter, and prefixes without wildcards');
  }
  const why = findRouteError(localTopic, remoteTopic);
  if (why === undefined) return [{ direction, item: { localTopic, remoteTopic, qos } }];
  line.skip(why);
  return [];
}

function findRouteError(localTopic: string, remoteTopic: string): string | undefined {
  if (localTopic.startsWith('$SYS/')) return 'bridges do not carry the topics below $SYS of their own broker';
  if (/[{}]/.test(localTopic + remoteTopic)) return 'a brace in a topic would begin an expression';
  const areFilters = [localTopic, remoteTopic].every((topic) => parseFilter(topic)?.filter === topic);
  return areFilters ? undefined : 'a bridge cannot use this topic filter';
}

function readTls(section: ConfSection, name: string, note: Note): object | undefined {
  const [ca, cert, key] = ['bridge_cafile', 'bridge_certfile', 'bridge_keyfile'].map((one) =>
    section.take(one)?.path(),
  );
  const insecure = section.take('bridge_insecure');
  if (insecure?.flag() === true) insecure.skip('give the name in the certificate of the server as tls.servername');
  const trustsSystem = section.take('bridge_tls_use_os_certs')?.flag() === true;
  if (trustsSystem) {
    note(`bridge ${name}: it trusts tls.ca or else the authorities of Node.js, and not those of the system`);
  }
  // mosquitto uses TLS only if the bridge has some source of trusted authorities.
  if (ca === undefined && !trustsSystem && !section.lines.some(({ option }) => option === 'bridge_capath')) {
    for (const line of section.takeAll('bridge_certfile', 'bridge_keyfile')) line.skip('its bridge has no TLS');
    return undefined;
  }
  return toTlsFiles(name, [ca, cert, key], note);
}

function readLogin(section: ConfSection, name: string, note: Note): object {
  const clientId = section.take('remote_clientid', 'clientid')?.value();
  const hasPassword = section.take('remote_password', 'password') !== undefined;
  const password = hasPassword ? toVariable(name, 'password', note) : undefined;
  if (clientId === undefined) note(`bridge ${name}: it gets a new client id; set clientId if the server checks it`);
  const username = section.take('remote_username', 'username')?.value();
  return { clientId, username, password };
}

function readConnection(section: ConfSection): object {
  const version = section.take('bridge_protocol_version')?.choice('mqttv31', 'mqttv311', 'mqttv50') ?? 'mqttv311';
  // `restart_timeout` has either one fixed delay, or the first and the longest delay of a backoff.
  const restart = section.take('restart_timeout');
  const backoffSeconds = restart?.number(1, 86_400);
  const backoffMaxSeconds =
    restart?.words[1] === undefined ? backoffSeconds : restart.number(backoffSeconds ?? 1, 86_400, 1);
  return {
    protoVer: { mqttv31: 3, mqttv311: 4, mqttv50: 5 }[version],
    cleanStart: section.take('cleansession')?.flag(),
    keepalive: `${section.take('keepalive_interval')?.number(0, 65_535) ?? 60}s`,
    noLocalV4: section.take('try_private')?.flag(),
    ...(backoffSeconds !== undefined && { backoff: `${backoffSeconds}s`, backoffMax: `${backoffMaxSeconds}s` }),
  };
}
