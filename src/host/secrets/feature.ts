import { defineFeature } from '../feature.js';
import { dataKeysOf } from '../node-data-keys.js';
import { KeyAgreement } from './key-agreement.js';
import { SecretConverter } from './secret-converter.js';

/** Encrypts all stored secrets of the cluster with one data key. Does nothing on a node without a key. */
export const secrets = defineFeature({
  name: 'secrets',
  onLinked: (host) => {
    const keys = dataKeysOf(host);
    const [key] = keys.ids;
    if (key === undefined) return;
    const agreement = new KeyAgreement(host, keys.ids);
    keys.keyChoice = agreement;
    const converter = new SecretConverter(host, { keys, agreement, currentKeyId: key });
    host.parts.onStop('secrets', async () => converter.stop());
  },
});
