import { defineFeature } from '../feature.ts';
import { dataKeysOf } from '../node-data-keys.ts';
import { storeInitialKey } from './initial-key.ts';
import { KeyAgreement } from './key-agreement.ts';
import { SecretConverter } from './secret-converter.ts';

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
