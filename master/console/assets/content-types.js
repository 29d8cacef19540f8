// What an object holds, by its content type or its name. Many clients store every object as a stream of bytes.

const IMAGE = /^image\/(avif|bmp|gif|jpeg|png|svg\+xml|webp|x-icon)$/;
const TEXT = /^text\/|\+(json|xml)$|^application\/(javascript|json|toml|x-sh|x-yaml|xml|yaml)$/;

const EXTENSIONS = {
  'audio/flac': ['flac'],
  'audio/mp4': ['m4a'],
  'audio/mpeg': ['mp3'],
  'audio/ogg': ['ogg', 'opus'],
  'audio/wav': ['wav'],
  'image/avif': ['avif'],
  'image/bmp': ['bmp'],
  'image/gif': ['gif'],
  'image/jpeg': ['jpeg', 'jpg'],
  'image/png': ['png'],
  'image/svg+xml': ['svg'],
  'image/webp': ['webp'],
  'image/x-icon': ['ico'],
  'text/css': ['css'],
  'text/html': ['htm', 'html'],
  'text/javascript': ['js'],
  'text/plain': ['conf', 'csv', 'ini', 'json', 'log', 'md', 'toml', 'txt', 'yaml', 'yml'],
  'text/xml': ['xml'],
  'video/mp4': ['mp4'],
  'video/webm': ['webm'],
};

/// Empty for an unknown extension.
export function typeByName(key) {
  const extension = key.match(/\.(\w+)$/)?.[1].toLowerCase();
  return Object.keys(EXTENSIONS).find(type => EXTENSIONS[type].includes(extension)) ?? '';
}

/// `image`, `text`, `audio`, `video`, or empty for a type that has no preview.
export function kindOf(type) {
  if (IMAGE.test(type)) return 'image';
  if (TEXT.test(type)) return 'text';
  return type.match(/^(audio|video)\//)?.[1] ?? '';
}

/// The stored type without its parameters if it has a preview, and otherwise the one that the name suggests.
export function previewTypeOf(key, contentType) {
  const stored = contentType.split(';')[0].trim().toLowerCase();
  return kindOf(stored) ? stored : typeByName(key);
}
