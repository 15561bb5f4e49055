import { flag } from '../../../host/operations/inputs.ts';
import { rotationOptions } from '../api/rotations.ts';

/** Inputs shared by the rotation of a device secret and of a product secret. */
export const rotationInputs = {
  secret: flag('--secret <TEXT>', 'the new secret; a random one by default', rotationOptions.shape.secret),
  overlapMs: flag(
    '--overlap <DURATION>',
    'how long the old secret stays valid; 1d by default',
    rotationOptions.shape.overlapMs,
  ),
};

/** The input that names one secret of a device. */
export const secretName = flag('--name <NAME>', 'which secret of the device; password by default');
