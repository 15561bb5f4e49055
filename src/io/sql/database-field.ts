import { converted, secret } from '../../config/kinds.js';
import { standIn } from '../../config/read-leaf.js';
import { findDatabaseKind } from './database-kind.js';

/**
 * Field for a database URL. It is a secret, because it may contain a password. The value is validated, but remains a
 * string.
 */
export const database = converted(secret(), (url) => {
  // When a file is only validated, a placeholder may stand for any part of the URL.
  if (findDatabaseKind(url) !== undefined || url.includes(standIn)) return url;
  throw new Error('give an address with postgres://, postgresql://, mysql:// or mariadb://, with or without jdbc:');
});
