import { withoutUndefined } from '../../base/option-checks.js';
import type { ClientTls } from '../tls/tls-options.js';

/** What the parameters of a database address say, in the spellings of PostgreSQL, MySQL, MariaDB and their Java drivers. */
export interface DatabaseParameters {
  readonly user: string | undefined;
  readonly password: string | undefined;
  readonly schema: string | undefined;
  /** `false`: TLS is turned off. `undefined`: nothing demands it. Certificates are paths. */
  readonly tls: ClientTls | false | undefined;
  /** Set if TLS is neither demanded nor turned off. `prefer` tries TLS first, and `allow` tries it last. */
  readonly optionalTls: 'prefer' | 'allow' | undefined;
  /** Without TLS, MySQL may be asked for the key that encrypts the password. */
  readonly mayAskForKey: boolean;
  /** `false`: a certificate of `tls.ca` may have any name. */
  readonly checksName: boolean;
  /** Names of parameters about security that have no effect here. */
  readonly unused: readonly string[];
}

/** Reads the query of an address. The fields of the option `tls` win over it, and with that option the certificate is checked. */
export function readDatabaseParameters(query: URLSearchParams, option?: ClientTls): DatabaseParameters {
  const values = new Map([...query].map(([name, value]) => [toPlainName(name), value]));
  const find = (names: readonly string[]): string | undefined => names.map((name) => values.get(name)).find(Boolean);
  const ca = find(tlsNames.ca);
  const files = withoutUndefined({
    ca: ca === 'system' ? undefined : ca,
    cert: find(tlsNames.cert),
    key: find(tlsNames.key),
    passphrase: find(tlsNames.passphrase),
    crl: find(tlsNames.crl),
  });
  const mode = option === undefined ? readMode(values, ca, Object.keys(files).length > 0) : 'full';
  const optionalTls = mode === 'prefer' || mode === 'allow' ? mode : undefined;
  const isUnused = (name: string): boolean => {
    if (optionalTls !== undefined && fileNames.has(toPlainName(name))) return true;
    return (
      !isDatabaseParameter(name) && (aboutLogin.test(toPlainName(name)) || (mode !== 'off' && aboutTls.test(name)))
    );
  };
  return {
    user: values.get('user'),
    password: values.get('password'),
    schema: values.get('currentschema'),
    tls:
      optionalTls !== undefined
        ? undefined
        : mode !== 'off' && { ...files, ...(mode === 'encrypt' && { verify: false }), ...option },
    optionalTls,
    mayAskForKey: /^(?:true|1|yes|on)$/i.test(values.get('allowpublickeyretrieval') ?? ''),
    checksName: mode !== 'authority',
    unused: [...query.keys()].filter(isUnused),
  };
}

/** Says whether `readDatabaseParameters` reads this parameter. */
export function isDatabaseParameter(name: string): boolean {
  return knownNames.has(toPlainName(name));
}

/** What the users of an address log for `unused`. */
export const unusedWarning = 'parameters of a database address have no effect: give the option tls instead';

/** `encrypt` accepts every certificate, `authority` checks who signed it, and `full` also checks its name. */
type Mode = 'off' | 'allow' | 'prefer' | 'encrypt' | 'authority' | 'full';

const tlsNames = {
  ca: ['sslrootcert', 'sslca', 'serversslcert'],
  cert: ['sslcert'],
  key: ['sslkey'],
  passphrase: ['sslpassword'],
  crl: ['sslcrl'],
  checked: ['ssl', 'tls', 'verifyservercertificate'],
  unchecked: ['usessl', 'requiressl'],
};
const knownNames = new Set([
  ...Object.values(tlsNames).flat(),
  'sslmode',
  'sslaccept',
  'user',
  'password',
  'currentschema',
  'allowpublickeyretrieval',
]);
const fileNames = new Set([tlsNames.ca, tlsNames.cert, tlsNames.key, tlsNames.passphrase, tlsNames.crl].flat());
const aboutLogin = /^(?:gss|krb|kerberos|jaas|require(?:auth|peer))|rsapublickey|publickeypath|authenticationplugin/;
const aboutTls = /ssl|tls|cert|(?:key|trust)store|channel_?binding/i;

function toPlainName(name: string): string {
  return name.toLowerCase().replaceAll(/[-_]/g, '');
}

function isOn(values: ReadonlyMap<string, string>, name: string): boolean {
  return !/^(?:false|0|no|off)$/i.test(values.get(name) ?? 'false');
}

function readMode(values: ReadonlyMap<string, string>, ca: string | undefined, hasFiles: boolean): Mode {
  const word = values.get('sslmode') ?? values.get('sslaccept');
  if (word !== undefined) return wordToMode(word.toLowerCase(), ca);
  if (values.get('ssl') === 'no-verify') return 'encrypt';
  if (tlsNames.checked.some((name) => isOn(values, name))) return 'full';
  if (tlsNames.unchecked.some((name) => isOn(values, name))) return wordToMode('require', ca);
  if (['ssl', 'tls', 'usessl'].some((name) => values.has(name))) return 'off';
  return hasFiles || ca !== undefined ? 'full' : 'prefer';
}

/** An unknown word gets the safe answer. */
function wordToMode(word: string, ca: string | undefined): Mode {
  if (word.startsWith('disable')) return 'off';
  if (word.startsWith('prefer')) return 'prefer';
  if (word.startsWith('allow')) return 'allow';
  if (word === 'no-verify' || word === 'accept_invalid_certs') return 'encrypt';
  const isRequired = /^(?:require|trust)/.test(word);
  if (ca === undefined) return isRequired ? 'encrypt' : 'full';
  // As in the client of PostgreSQL, an authority that the address names is always checked.
  return ca !== 'system' && (isRequired || /^verify.ca$/.test(word)) ? 'authority' : 'full';
}
