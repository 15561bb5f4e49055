import { converted, secret } from '../../config/kinds.ts';
import { dummyVariableValue } from '../../config/read-leaf.ts';
import { findDatabaseKind } from './database-kind.ts';

/**
 * Field for a database URL. It is a secret, because it may contain a password. The value is validated, but remains a
 * string.
 */
export const database = converted(secret(), (url) => {
  // When a file is only validated, its variables are not resolved, and `dummyVariableValue` replaces each. That can be
  // any part of the URL, so such a URL is accepted.
  if (findDatabaseKind(url) !== undefined || url.includes(dummyVariableValue)) return url;
  throw new Error('give an address with postgres://, postgresql://, mysql:// or mariadb://, with or without jdbc:');
});
