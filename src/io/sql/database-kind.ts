/** The families of databases. `mysql` is also MariaDB. */
export type DatabaseKind = 'mysql' | 'postgresql';

/** The family that a plain or JDBC address names; `undefined` if the text is no such address. */
export function findDatabaseKind(text: string): DatabaseKind | undefined {
  const plain = withoutJdbc(text);
  if (!URL.canParse(plain)) return undefined;
  if (/^(?:mysql|mariadb):/i.test(plain)) return 'mysql';
  return /^postgres(?:ql)?:/i.test(plain) ? 'postgresql' : undefined;
}

/** The address as the drivers of Node.js take it. */
export function withoutJdbc(text: string): string {
  return text.trim().replace(/^jdbc:/i, '');
}
