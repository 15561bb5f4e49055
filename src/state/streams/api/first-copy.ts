export { awaitsStrict } from '../keeping.js';
