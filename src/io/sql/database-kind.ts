/** The supported database families. `mysql` includes MariaDB. */
export type DatabaseKind = 'mysql' | 'postgresql';

/** Returns the database family of a plain or JDBC URL, or `undefined` if the string is no such URL. */
export function findDatabaseKind(url: string): DatabaseKind | undefined {
  const plain = withoutJdbc(url);
  if (!URL.canParse(plain)) return undefined;
  if (/^(?:mysql|mariadb):/i.test(plain)) return 'mysql';
  return /^postgres(?:ql)?:/i.test(plain) ? 'postgresql' : undefined;
}

/** Strips the `jdbc:` prefix, which Node.js drivers do not accept. */
export function withoutJdbc(url: string): string {
  return url.trim().replace(/^jdbc:/i, '');
}
