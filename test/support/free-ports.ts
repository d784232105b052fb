/** Free ports for real processes, as the crash lab chooses them. */
export { freePorts } from '../../src/tools/crash-lab/free-ports.ts';
