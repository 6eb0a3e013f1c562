// Describes a page as a tree of plain objects, and changes the document where the tree has changed.
//
// All text becomes text nodes and attributes. Nothing here parses markup, and links lead only to pages of our own and
// to the sites of services.

/**
 * @typedef {string | number | boolean | null | undefined} Value
 * @typedef {Record<string, (event: any) => void>} Listeners
 * @typedef {{key?: string | number, on?: Listeners, style?: Record<string, string>, ref?: (element: any) => void,
 *   [attribute: string]: any}} Props
 * @typedef {{tag: string, key: string | number | undefined, props: Props, children: View[], node: Node | null}} View
 * @typedef {View | Value | any[]} Child
 */

const TEXT = '#text';
const SVG = 'http://www.w3.org/2000/svg';
/** What a person changes in the document itself, so that the attribute says nothing. */
const PROPERTIES = new Set(['value', 'checked', 'indeterminate']);
/** A page of ours, a place in it, or a file that the page made itself. */
const OWN_LINK = /^(\/(?!\/)|#|blob:)/;
/** A host name and a path, as the managers accept them for a service. */
const SITE_LINK = /^https:\/\/[a-z0-9.-]+(\/[\w.~-]+)*$/;

/**
 * An element: `h('a.name', {href: '/'}, 'text')`.
 * @param {string} selector
 * @param {Props | null} [props]
 * @param {...Child} children
 * @returns {View}
 */
export function h(selector, props, ...children) {
  const [tag, ...classes] = selector.split('.');
  const all = props ?? {};
  if (classes.length) all.class = [...classes, all.class].filter(Boolean).join(' ');
  /** @type {View[]} */
  const views = [];
  collect(children, views);
  return { tag, key: all.key, props: all, children: views, node: null };
}

/**
 * @param {Child[]} children
 * @param {View[]} views
 */
function collect(children, views) {
  for (const child of children) {
    if (child === null || child === undefined || typeof child === 'boolean') continue;
    if (Array.isArray(child)) collect(child, views);
    else if (typeof child === 'object') views.push(child);
    else views.push({ tag: TEXT, key: undefined, props: { text: String(child) }, children: [], node: null });
  }
}

/** @type {WeakMap<Element, View[]>} */
const drawn = new WeakMap();
/** What is called with elements once all of them are in the document. @type {(() => void)[]} */
const refs = [];

/**
 * Makes `root` show `children`. Elements that stay keep their focus and scroll position.
 * @param {Element} root
 * @param {Child[]} children
 */
export function show(root, children) {
  /** @type {View[]} */
  const views = [];
  collect(children, views);
  update(root, drawn.get(root) ?? [], views);
  drawn.set(root, views);
  refs.splice(0).forEach((call) => call());
}

/**
 * @param {Element} parent
 * @param {View[]} before
 * @param {View[]} after
 */
function update(parent, before, after) {
  /** @type {Map<string | number, View>} */
  const keyed = new Map();
  /** @type {View[]} */
  const others = [];
  for (const view of before) {
    if (view.key === undefined) others.push(view);
    else keyed.set(view.key, view);
  }
  let place = 0;
  /** @type {Set<Node>} */
  const kept = new Set();
  /** @type {Node[]} */
  const nodes = after.map((view) => {
    const old = view.key === undefined ? others[place++] : keyed.get(view.key);
    const node = old?.node && old.tag === view.tag ? change(old, view) : create(view, parent);
    kept.add(node);
    return node;
  });
  for (const view of before) {
    if (view.node && !kept.has(view.node)) view.node.parentNode?.removeChild(view.node);
  }
  let next = parent.firstChild;
  for (const node of nodes) {
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/**
 * @param {View} view
 * @param {Element} parent
 * @returns {Node}
 */
function create(view, parent) {
  if (view.tag === TEXT) {
    view.node = document.createTextNode(view.props.text);
    return view.node;
  }
  const isSvg = view.tag === 'svg' || (parent.namespaceURI === SVG && parent.tagName !== 'foreignObject');
  const element = isSvg ? document.createElementNS(SVG, view.tag) : document.createElement(view.tag);
  view.node = element;
  update(element, [], view.children);
  setProps(element, {}, view.props);
  return element;
}

/**
 * @param {View} old
 * @param {View} view
 * @returns {Node}
 */
function change(old, view) {
  const node = /** @type {Node} */ (old.node);
  view.node = node;
  if (view.tag === TEXT) {
    if (old.props.text !== view.props.text) node.nodeValue = view.props.text;
    return node;
  }
  const element = /** @type {Element} */ (node);
  update(element, old.children, view.children);
  setProps(element, old.props, view.props);
  return node;
}

/**
 * @param {any} element
 * @param {Props} before
 * @param {Props} after
 */
function setProps(element, before, after) {
  for (const name in before) {
    if (!(name in after)) setProp(element, name, before[name], undefined);
  }
  for (const name in after) {
    if (name !== 'key' && name !== 'ref') setProp(element, name, before[name], after[name]);
  }
  const { ref } = after;
  if (ref) refs.push(() => ref(element));
}

/**
 * @param {any} element
 * @param {string} name
 * @param {any} old
 * @param {any} value
 */
function setProp(element, name, old, value) {
  if (name === 'on') {
    for (const event in old ?? {}) element[`on${event}`] = null;
    for (const event in value ?? {}) element[`on${event}`] = value[event];
  } else if (name === 'style') {
    for (const property in old ?? {}) if (!(property in (value ?? {}))) element.style.removeProperty(property);
    for (const property in value ?? {}) {
      if (old?.[property] !== value[property]) element.style.setProperty(property, value[property]);
    }
  } else if (PROPERTIES.has(name)) {
    if (element[name] !== value) element[name] = value;
  } else if (old !== value) {
    const isForeign = name === 'href' && ![OWN_LINK, SITE_LINK].some((link) => link.test(String(value)));
    if (value === undefined || value === null || value === false || isForeign) element.removeAttribute(name);
    else element.setAttribute(name, value === true ? '' : String(value));
  }
}
