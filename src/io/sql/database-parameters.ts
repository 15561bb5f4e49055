/** The parameters of a database URL, with names in small letters and without `-` and `_`. */
export function readDatabaseParameters(query: Iterable<readonly [string, string]>): ReadonlyMap<string, string> {
  return new Map([...query].map(([name, value]) => [name.toLowerCase().replaceAll(/[-_]/g, ''), value]));
}

/** `undefined`: no TLS. Otherwise it says whether the certificate is checked. An unknown mode gets the safe answer. */
export function findTlsMode(parameters: ReadonlyMap<string, string>): boolean | undefined {
  const mode = parameters.get('sslmode')?.toLowerCase();
  if (mode !== undefined) return /^(?:disable|prefer|allow)/.test(mode) ? undefined : !/^(?:require|trust)/.test(mode);
  const isOn = (name: string): boolean => !/^(?:false|0|no|off)$/i.test(parameters.get(name) ?? 'false');
  if (isOn('ssl') || isOn('tls') || isOn('verifyservercertificate')) return true;
  return isOn('usessl') || isOn('requiressl') ? false : undefined;
}
