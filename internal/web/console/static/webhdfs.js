// A WebHDFS client. The server proxies file data itself, because a page may not follow a redirect
// to a DataNode.

const base = document.documentElement.dataset.files;

/** The user name that requests are sent with. Simple authentication does not verify it. */
export const user = {
  get: () => localStorage.getItem('user') ?? document.documentElement.dataset.user ?? '',
  set: (name) => (name ? localStorage.setItem('user', name) : localStorage.removeItem('user')),
};

/**
 * Returns the URL of an operation on a path. Each path component is encoded separately, because
 * names may contain any character.
 */
export function operationURL(path, op, params = {}) {
  const query = new URLSearchParams({ op });
  if (user.get() && !document.documentElement.dataset.signin) query.set('user.name', user.get());
  for (const [key, value] of Object.entries(params)) query.set(key, value);
  return `${base}${encodePath(path)}?${query}`;
}

/** Percent-encodes each component of a path: /a b/c becomes /a%20b/c. */
export const encodePath = (path) => path.split('/').map(encodeURIComponent).join('/');

// CSRF protection: a page from another origin cannot make the browser send this header.
const headers = { 'X-XSRF-HEADER': 'console' };

/**
 * Executes an operation and returns its JSON response, or {} if the body is empty. A
 * RemoteException is thrown as an Error with the same message.
 */
export async function callWebHDFS(method, path, op, params, signal) {
  const reply = await fetch(operationURL(path, op, params), { method, headers, signal });
  return parseResponse(reply.ok, await reply.text(), reply.status);
}

/** Returns a file's protection and its first blocks, or null if the user may not read the file. */
export async function fetchProtection(path, signal) {
  const query = new URLSearchParams({ path });
  if (user.get() && !document.documentElement.dataset.signin) query.set('user.name', user.get());
  const reply = await fetch(`console/v1/protection?${query}`, { signal });
  return reply.ok ? reply.json() : null;
}

function parseResponse(ok, text, status) {
  let body = {};
  try {
    body = text ? JSON.parse(text) : {};
  } catch (err) {
    if (ok) throw err;
  }
  if (ok) return body;
  const e = body.RemoteException ?? {};
  throw Object.assign(new Error(firstLine(e.message) || `status ${status}`), { exception: e.exception });
}

/** Strips the stack trace that follows the first line of a Java exception message. */
const firstLine = (text) => (text ?? '').split('\n')[0];

/** Reads a byte range of a file. */
export async function readFile(path, offset, length, signal) {
  const reply = await fetch(operationURL(path, 'OPEN', { offset, length }), { headers, signal });
  if (!reply.ok) parseResponse(false, await reply.text(), reply.status);
  return new Uint8Array(await reply.arrayBuffer());
}

/** Reports whether a file or directory exists. */
const exists = (path) => callWebHDFS('GET', path, 'GETFILESTATUS').then(() => true, (err) => {
  if (err.exception === 'FileNotFoundException') return false;
  throw err;
});

/**
 * Creates a file. Like the shell's -put, it writes to a temporary name and then renames, so that
 * readers never see a partial file.
 */
export async function writeFile(path, file, progress) {
  const existsError = new Error('already exists');
  // Check first, because a browser does not read an error response while it is uploading.
  if (await exists(path)) throw existsError;
  const part = `${path}._COPYING_`;
  try {
    await uploadWithProgress(part, file, progress);
    const { boolean: moved } = await callWebHDFS('PUT', part, 'RENAME', { destination: path });
    if (!moved) throw existsError;
  } catch (err) {
    await callWebHDFS('DELETE', part, 'DELETE').catch(() => {}); // report the original error
    throw err;
  }
}

/**
 * Uploads a file and reports progress. It uses XMLHttpRequest because fetch has no upload progress.
 */
function uploadWithProgress(path, file, progress) {
  return new Promise((done, fail) => {
    const request = new XMLHttpRequest();
    request.open('PUT', operationURL(path, 'CREATE', { data: 'true', overwrite: 'true' }));
    for (const [key, value] of Object.entries(headers)) request.setRequestHeader(key, value);
    request.setRequestHeader('Content-Type', 'application/octet-stream');
    request.upload.onprogress = (e) => progress(e.loaded, file.size);
    request.onerror = () => fail(new Error('the connection was lost'));
    request.onload = () => {
      try {
        done(parseResponse(request.status < 300, request.responseText, request.status));
      } catch (err) {
        fail(err);
      }
    };
    request.send(file);
  });
}

/**
 * Moves a file or directory to the trash, like the shell's -rm, and returns its new path. A path
 * that is already in the trash is deleted.
 */
export async function moveToTrash(path) {
  const { Path: trash } = await callWebHDFS('GET', path, 'GETTRASHROOT');
  if (path === trash || path.startsWith(`${trash}/`)) {
    await callWebHDFS('DELETE', path, 'DELETE', { recursive: true });
    return '';
  }
  const parent = path.slice(0, path.lastIndexOf('/'));
  await callWebHDFS('PUT', `${trash}/Current${parent}`, 'MKDIRS', { permission: '700' });
  let to = `${trash}/Current${path}`;
  const { boolean: moved } = await callWebHDFS('PUT', path, 'RENAME', { destination: to });
  if (!moved) {
    to += Date.now(); // this name already exists
    const { boolean: again } = await callWebHDFS('PUT', path, 'RENAME', { destination: to });
    if (!again) throw new Error('Could not move to trash.');
  }
  return to;
}
