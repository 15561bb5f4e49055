import { data, fields, secret } from '../../config/kinds.js';
import { accountFields } from '../../cluster/access/options.js';

/** The fields of the kind `account`. */
export const accountResource = fields({
  ...accountFields.shape,
  /** The password of the account, with at least 16 characters. */
  key: secret({ least: 16, required: true }),
});

/** The fields of the kind `config`. */
export const configResource = fields({
  /** The settings, which `node.config.watch` gets. */
  value: data({ required: true }),
});
