export { findLabel } from '../directory/device-info.ts';
export { findName, nameToRef, refToName, toName, toRefAtHub } from '../directory/device-name.ts';
export { goodValues } from '../directory/good-values.ts';
