import { defineFeature } from '../feature.js';
import { dataKeysOf } from '../node-data-keys.js';
import { storeInitialKey } from './initial-key.js';
import { KeyAgreement } from './key-agreement.js';
import { SecretConverter } from './secret-converter.js';

/** Encrypts all stored secrets of the cluster with one data key. */
export const secrets = defineFeature({
  name: 'secrets',
  onLinked: (host) => {
    const keys = dataKeysOf(host);
    const [key] = keys.ids;
    // Without a key, the node may store plain text from now on.
    if (key === undefined) {
      storeInitialKey(host, undefined);
      return;
    }
    const agreement = new KeyAgreement(host, keys.ids);
    keys.keyChoice = agreement;
    const converter = new SecretConverter(host, { keys, agreement, currentKeyId: key });
    host.parts.onStop('secrets', async () => converter.stop());
  },
});
