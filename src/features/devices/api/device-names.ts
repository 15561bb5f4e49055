export { findLabel } from '../directory/device-info.js';
export { findName, nameToRef, refToName, toName, toRefAtHub } from '../directory/device-name.js';
export { goodValues } from '../directory/good-values.js';
