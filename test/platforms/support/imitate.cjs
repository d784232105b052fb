/** Is loaded into every process of a target, and adds what the stand-in lacks. IMITATE lists the modes. */
const fs = require('node:fs');
const net = require('node:net');
const path = require('node:path');

const failure = (code, syscall, file) => Object.assign(new Error(`${code}: ${syscall} '${file}'`), { code, syscall });

/** Lets `refuse` fail a call of both asynchronous interfaces, by returning a code. */
function guard(name, refuse) {
  const plain = fs[name];
  const promised = fs.promises[name];
  fs[name] = (...args) => {
    const code = refuse(...args);
    return code ? process.nextTick(args.at(-1), failure(code, name, args[0])) : plain(...args);
  };
  fs.promises[name] = (...args) => {
    const code = refuse(...args);
    return code ? Promise.reject(failure(code, name, args[0])) : promised(...args);
  };
}

function hideProc() {
  const isProc = (file) => /^\/(proc|sys)\//.test(String(file));
  const { readFileSync } = fs;
  fs.readFileSync = (file, ...args) => {
    if (isProc(file)) throw failure('ENOENT', 'open', file);
    return readFileSync(file, ...args);
  };
  guard('readFile', (file) => isProc(file) && 'ENOENT');
}

/** Like F_FULLFSYNC, flushes take 10 ms each, and run one at a time. */
function slowDownFlushes() {
  let freeAtMs = 0;
  const waitMs = () => {
    freeAtMs = Math.max(freeAtMs, performance.now()) + 10;
    return freeAtMs - performance.now();
  };
  for (const name of ['fsync', 'fdatasync']) {
    const later = fs[name];
    const now = fs[`${name}Sync`];
    fs[name] = (fd, done) => later(fd, (error) => setTimeout(done, waitMs(), error));
    fs[`${name}Sync`] = (fd) => {
      now(fd);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, waitMs());
    };
  }
}

/** The socket of a lock refuses connections while its holder is paused, as it does with a full backlog. */
function refuseForPausedHolders() {
  const { readFileSync } = fs;
  const { connect } = net;
  net.connect = (address, ...args) => {
    const stat = `/proc/${/\/held\.[^/]*\.\.(\d+)\.\.\d+$/.exec(String(address))?.[1]}/stat`;
    if (!fs.existsSync(stat) || !/\) T /.test(readFileSync(stat, 'utf8'))) return connect(address, ...args);
    return new net.Socket().destroy(failure('ECONNREFUSED', 'connect', address));
  };
}

const MODES = {
  /** Windows refuses to rename a folder while a file in it is open. Wine allows that. */
  'open-folders'() {
    const files = new Map();
    const { open, close } = fs;
    fs.open = (file, ...args) =>
      open(file, ...args.slice(0, -1), (error, fd) => {
        if (!error) files.set(fd, path.resolve(String(file)));
        args.at(-1)(error, fd);
      });
    fs.close = (fd, done) => {
      files.delete(fd);
      close(fd, done);
    };
    const hasOpenFile = (folder) => [...files.values()].some((file) => file.startsWith(path.resolve(folder) + path.sep));
    guard('rename', (from) => hasOpenFile(from) && 'EPERM');
  },

  /** A virus scanner has the file open at every fifth rename or removal. */
  scanner() {
    let calls = 0;
    guard('rename', () => ++calls % 5 === 0 && 'EPERM');
    guard('unlink', () => ++calls % 5 === 0 && 'EBUSY');
  },

  /** A file beside the output stands for Ctrl-C. Child processes do not inherit its name. */
  'ctrl-c'() {
    const { OUTPUT_FILE } = process.env;
    delete process.env.OUTPUT_FILE;
    if (OUTPUT_FILE === undefined) return;
    const timer = setInterval(() => {
      if (!fs.existsSync(`${OUTPUT_FILE}.ctrl-c`)) return;
      clearInterval(timer);
      if (!process.emit('SIGINT', 'SIGINT')) process.exit(130);
    }, 100).unref();
  },

  macos() {
    Object.defineProperty(process, 'platform', { value: 'darwin' });
    refuseForPausedHolders();
    hideProc();
    slowDownFlushes();
  },

  /** Child processes start under the same emulator. */
  wrapper() {
    process.execPath = process.env.NODE_WRAPPER;
  },
};

for (const mode of process.env.IMITATE?.match(/[^,]+/g) ?? []) MODES[mode]();
// For the scripts of the workflow.
process.env.NODE_PROGRAM = process.execPath;
require('node:module').syncBuiltinESMExports();
