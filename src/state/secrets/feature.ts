import { defineFeature } from '../../host/feature.js';
import { dataKeysOf } from '../../host/node-data-keys.js';
import { KeyAgreement } from './key-agreement.js';
import { SecretConverter } from './secret-converter.js';

/** Brings the stored secrets of the cluster under one data key. On a node without a key nothing runs. */
export const secrets = defineFeature({
  name: 'secrets',
  onLinked: (host) => {
    const keys = dataKeysOf(host);
    const [key] = keys.ids;
    if (key === undefined) return;
    const agreement = new KeyAgreement(host, keys.ids);
    keys.choice = agreement;
    const converter = new SecretConverter(host, { keys, agreement, key });
    host.parts.onStop('secrets', async () => converter.stop());
  },
});
