/** What other modules use of src/server: starting a node. */
export { tokenId } from '../api/index.ts';
export { VERSION } from '../base/version.ts';
export { type Config, ConfigError, type ConfigInput, configOf } from '../config/config.ts';
export type { AdminFileContent } from './admin-file.ts';
export { createLogger, type LoggerOptions } from './logger.ts';
export { nodeEnv } from './node-env.ts';
export { readOpenFilesLimit } from './open-files.ts';
export { NodeServer, type ServerOptions, type ServerStatus, startServer } from './server.ts';
export type { InProcessSocket } from './websocket/in-process.ts';
