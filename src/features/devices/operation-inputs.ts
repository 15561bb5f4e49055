import { data, duration } from '../../config/kinds.js';
import { anyText, flag, names, optional, pairs, required, unchecked } from '../../host/operations/inputs.js';

/** The flag that chooses a product. */
export const product = flag('--product <NAME>', 'only devices of this product');

/** The flag that chooses devices by their labels. */
export const labels = flag('--label <NAME=VALUE>', 'only devices with this label; can be repeated', pairs('label'));

/** The inputs that choose devices. */
export const filter = {
  product,
  parent: optional('only devices behind this one'),
  label: optional('each as name=value', names),
};

/** The inputs of a command. */
export const commandFields = {
  name: required('the command'),
  input: optional('its input', data()),
  timeoutMs: optional('longest wait for the device, such as 30s', duration({ least: 0 })),
  wait: optional('replied or sent', unchecked<'replied' | 'sent'>(anyText)),
  ifOffline: optional('fail or keep', unchecked<'fail' | 'keep'>(anyText)),
  keepMs: optional('how long a command is kept, such as 1h', duration({ least: 0 })),
};
