import { withoutUndefined } from '../../base/option-checks.ts';
import type { ClientTls } from '../tls/tls-options.ts';

/**
 * The query parameters of a database URL, normalized from the spellings of PostgreSQL, MySQL, MariaDB and their JDBC
 * drivers.
 */
export interface DatabaseParameters {
  readonly user: string | undefined;
  readonly password: string | undefined;
  readonly schema: string | undefined;
  /**
   * TLS settings, with certificates as file paths. `false` if TLS is disabled, and `undefined` if it is not required.
   */
  readonly tls: ClientTls | false | undefined;
  /** Set if TLS is neither required nor disabled. `prefer` tries TLS first, and `allow` tries it last. */
  readonly optionalTls: 'prefer' | 'allow' | undefined;
  /** Whether the client may request, without TLS, the public key with which MySQL passwords are encrypted. */
  readonly mayRequestPublicKey: boolean;
  /** Whether the host name is verified. If false, any certificate that `tls.ca` has signed is accepted. */
  readonly verifiesHostName: boolean;
  /** Names of security-related parameters that are ignored. */
  readonly unused: readonly string[];
}

/**
 * Parses the query of a database URL. `tlsOption` has the TLS settings that the user has configured beside the URL.
 * They override those of the query. If it is given at all, TLS is required, and the certificate is verified by default.
 */
export function readDatabaseParameters(query: URLSearchParams, tlsOption?: ClientTls): DatabaseParameters {
  const values = new Map([...query].map(([name, value]) => [normalizeName(name), value]));
  const find = (names: readonly string[]): string | undefined => names.map((name) => values.get(name)).find(Boolean);
  const ca = find(tlsNames.ca);
  const files = withoutUndefined({
    // The value `system` selects the default CAs instead of a file.
    ca: ca === 'system' ? undefined : ca,
    cert: find(tlsNames.cert),
    key: find(tlsNames.key),
    passphrase: find(tlsNames.passphrase),
    crl: find(tlsNames.crl),
  });
  const mode = tlsOption === undefined ? readMode(values, ca, Object.keys(files).length > 0) : 'full';
  const optionalTls = mode === 'prefer' || mode === 'allow' ? mode : undefined;
  const isUnused = (name: string): boolean => {
    // A parameter is reported as ignored if it names a certificate file although TLS is optional, or if it looks like
    // an authentication or TLS setting that this file does not know.
    if (optionalTls !== undefined && fileNames.has(normalizeName(name))) return true;
    return (
      !isDatabaseParameter(name) &&
      (authParameterPattern.test(normalizeName(name)) || (mode !== 'off' && tlsParameterPattern.test(name)))
    );
  };
  return {
    user: values.get('user'),
    password: values.get('password'),
    schema: values.get('currentschema'),
    tls:
      optionalTls !== undefined
        ? undefined
        : mode !== 'off' && { ...files, ...(mode === 'encrypt' && { verify: false }), ...tlsOption },
    optionalTls,
    mayRequestPublicKey: /^(?:true|1|yes|on)$/i.test(values.get('allowpublickeyretrieval') ?? ''),
    verifiesHostName: mode !== 'authority',
    unused: [...query.keys()].filter(isUnused),
  };
}

/** Says whether `readDatabaseParameters` reads this parameter. */
export function isDatabaseParameter(name: string): boolean {
  return knownNames.has(normalizeName(name));
}

/** The warning that callers log if `unused` is not empty. */
export const unusedWarning = 'parameters of a database address have no effect: give the option tls instead';

/**
 * TLS mode. `encrypt` accepts any certificate, `authority` verifies its issuer, and `full` also verifies the host name.
 */
type TlsMode = 'off' | 'allow' | 'prefer' | 'encrypt' | 'authority' | 'full';

const tlsNames = {
  ca: ['sslrootcert', 'sslca', 'serversslcert'],
  cert: ['sslcert'],
  key: ['sslkey'],
  passphrase: ['sslpassword'],
  crl: ['sslcrl'],
  // Boolean parameters that turn on TLS with a verified certificate.
  checked: ['ssl', 'tls', 'verifyservercertificate'],
  // Boolean parameters that turn on TLS like `sslmode=require`, which skips the host name if a CA is given.
  required: ['usessl', 'requiressl'],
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
const authParameterPattern =
  /^(?:gss|krb|kerberos|jaas|require(?:auth|peer))|rsapublickey|publickeypath|authenticationplugin/;
const tlsParameterPattern = /ssl|tls|cert|(?:key|trust)store|channel_?binding/i;

function normalizeName(name: string): string {
  return name.toLowerCase().replaceAll(/[-_]/g, '');
}

function isOn(values: ReadonlyMap<string, string>, name: string): boolean {
  return !/^(?:false|0|no|off)$/i.test(values.get(name) ?? 'false');
}

function readMode(values: ReadonlyMap<string, string>, ca: string | undefined, hasFiles: boolean): TlsMode {
  const modeName = values.get('sslmode') ?? values.get('sslaccept');
  if (modeName !== undefined) return parseTlsMode(modeName.toLowerCase(), ca);
  if (values.get('ssl') === 'no-verify') return 'encrypt';
  if (tlsNames.checked.some((name) => isOn(values, name))) return 'full';
  if (tlsNames.required.some((name) => isOn(values, name))) return parseTlsMode('require', ca);
  // The parameter is present, but it is false.
  if (['ssl', 'tls', 'usessl'].some((name) => values.has(name))) return 'off';
  return hasFiles || ca !== undefined ? 'full' : 'prefer';
}

/** Maps a value of `sslmode` or `sslaccept` to a mode. An unknown value gets the safest mode, `full`. */
function parseTlsMode(modeName: string, ca: string | undefined): TlsMode {
  if (modeName.startsWith('disable')) return 'off';
  if (modeName.startsWith('prefer')) return 'prefer';
  if (modeName.startsWith('allow')) return 'allow';
  if (modeName === 'no-verify' || modeName === 'accept_invalid_certs') return 'encrypt';
  // `trust` is MariaDB's word for accepting any certificate. As in libpq, a CA that the URL names is always verified.
  if (ca === undefined) return modeName === 'trust' ? 'encrypt' : 'full';
  return ca !== 'system' && /^(?:require|trust|verify.ca$)/.test(modeName) ? 'authority' : 'full';
}
