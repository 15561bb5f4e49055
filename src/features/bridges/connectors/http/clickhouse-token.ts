import { randomUUID } from 'node:crypto';

const setting = 'insert_deduplication_token';

/**
 * ClickHouse's deduplication token. A replicated table skips an insert whose data equals that of a recent one. With
 * this setting, it compares the tokens instead. An old server rejects the setting, and returns no row for `findSql`.
 */
export const clickHouseToken = {
  setting,
  findSql: `SELECT name FROM system.settings WHERE name = '${setting}'`,
  // Creates a random token, for an insert that must not be skipped as a duplicate.
  create: (): string => randomUUID(),
} as const;
