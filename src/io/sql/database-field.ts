import { converted, secret } from '../../config/kinds.js';
import { standIn } from '../../config/read-leaf.js';
import { findDatabaseKind } from './database-kind.js';

/** The address of a database. It is a secret, because it may have a password. It stays a text. */
export const database = converted(secret(), (url) => {
  // When a file is only checked, a variable may stand for any part of the address.
  if (findDatabaseKind(url) !== undefined || url.includes(standIn)) return url;
  throw new Error('give an address with postgres://, postgresql://, mysql:// or mariadb://, with or without jdbc:');
});
