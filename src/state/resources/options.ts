import { boolean, data, fields, secret } from '../../config/kinds.ts';
import { accountFields } from '../../cluster/access/options.ts';

/** The fields of the kind `account`. */
export const accountResource = fields({
  ...accountFields.shape,
  /** The key of the account, with at least 16 characters. An edge needs it, and it also works as a password. */
  key: secret({ min: 16 }),
  /**
   * The password for the console and MQTT, instead of the key or in addition to it: at least 8 characters. Only its
   * scrypt hash is stored.
   */
  password: accountFields.shape.password,
  /**
   * The account can do nothing until its owner has replaced the password, which sets this field to `false`. @defaultValue
   * false
   */
  mustChangePassword: boolean(),
});

/** The fields of the kind `config`. */
export const configResource = fields({
  /** The settings that `node.config.watch` receives. */
  value: data({ required: true }),
});
