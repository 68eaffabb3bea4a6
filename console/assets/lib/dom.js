// A small virtual DOM. Pages describe their content with `h`, and `render` changes only what differs, so that focus,
// selection and scroll positions survive updates. Strings always become text nodes.

/**
 * `on…` props are event listeners, `style` maps CSS properties to values, and `key` identifies a child among its
 * siblings. `value` and `checked` set the element's property. All others are attributes, omitted if false or null.
 * @typedef {Record<string, unknown>} Props
 * @typedef {{ tag: string, props: Props, children: Item[] }} VNode
 * @typedef {VNode | Node | string} Item A DOM node is inserted as it is, and its content is left alone.
 * @typedef {Item | Int | boolean | null | undefined} Leaf
 * @typedef {Leaf | readonly unknown[]} Child Arrays may be nested. Booleans and null render nothing.
 * @typedef {{ item: Item, node: Node, children: Mounted[] }} Mounted
 */

const SVG = "http://www.w3.org/2000/svg";
const PROPERTIES = ["value", "checked"];

/** @type {WeakMap<Element, Mounted[]>} */
const roots = new WeakMap();
/** @type {WeakMap<EventTarget, Props>} */
const listeners = new WeakMap();

/**
 * Describes an element. The selector is a tag with optional classes, such as `div.card.wide`.
 * @param {string} selector
 * @param {Props | null} [props]
 * @param {...Child} children
 * @returns {VNode}
 */
export function h(selector, props, ...children) {
  const [tag = "div", ...classes] = selector.split(".");
  const names = [...classes, props?.class].filter(Boolean).join(" ");
  return { tag, props: { ...props, class: names || null }, children: flatten(children) };
}

/**
 * Makes `children` the content of `container`.
 * @param {Element} container
 * @param {...Child} children
 */
export function render(container, ...children) {
  roots.set(container, patchChildren(container, roots.get(container) ?? [], flatten(children)));
}

/**
 * The current value of the input that sent an event.
 * @param {Event} event
 */
export function valueOf(event) {
  return /** @type {HTMLInputElement} */ (event.currentTarget).value;
}

/**
 * An absent child becomes empty text, so that its siblings keep their positions when it appears.
 * @param {readonly unknown[]} children
 * @returns {Item[]}
 */
function flatten(children) {
  return children.flat(Infinity).map((child) => {
    if (child === null || child === undefined || typeof child === "boolean") return "";
    return typeof child === "object" ? /** @type {Item} */ (child) : String(child);
  });
}

/**
 * @param {Item} item
 * @param {number} position
 */
function identity(item, position) {
  if (item instanceof Node) return item;
  if (typeof item === "string") return `text ${position}`;
  return item.props.key === undefined ? `${item.tag} ${position}` : `${item.tag}#${item.props.key}`;
}

/**
 * @param {Element} parent
 * @param {Mounted[]} before
 * @param {Item[]} items
 * @returns {Mounted[]}
 */
function patchChildren(parent, before, items) {
  const reusable = new Map(before.map((mounted, position) => [identity(mounted.item, position), mounted]));
  const after = items.map((item, position) => {
    const id = identity(item, position);
    const old = reusable.get(id);
    reusable.delete(id);
    return patch(parent, old, item);
  });
  const kept = new Set(after.map((mounted) => mounted.node));
  for (const { node } of before) if (!kept.has(node) && node.parentNode === parent) parent.removeChild(node);
  let next = parent.firstChild;
  for (const { node } of after) {
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
  return after;
}

/**
 * @param {Element} parent
 * @param {Mounted | undefined} old
 * @param {Item} item
 * @returns {Mounted}
 */
function patch(parent, old, item) {
  if (item instanceof Node) return { item, node: item, children: [] };
  if (typeof item === "string") {
    const node = old?.node ?? document.createTextNode(item);
    if (node.nodeValue !== item) node.nodeValue = item;
    return { item, node, children: [] };
  }
  const isSvg = item.tag === "svg" || parent.namespaceURI === SVG;
  const created = () => (isSvg ? document.createElementNS(SVG, item.tag) : document.createElement(item.tag));
  const element = /** @type {HTMLElement} */ (old?.node ?? created());
  // The options of a select must exist before its value is set.
  const children = patchChildren(element, old?.children ?? [], item.children);
  patchProps(element, /** @type {VNode | undefined} */ (old?.item)?.props ?? {}, item.props);
  return { item, node: element, children };
}

/**
 * Only props that differ from the previous render are set, so an update never overwrites what the user is typing.
 * @param {HTMLElement} element
 * @param {Props} before
 * @param {Props} after
 */
function patchProps(element, before, after) {
  for (const name of Object.keys({ ...before, ...after })) {
    const value = after[name];
    if (value === before[name] || name === "key") continue;
    if (name.startsWith("on")) {
      listeners.set(element, after);
      element.addEventListener(name.slice(2), dispatch);
    } else if (name === "style") {
      for (const property of Object.keys(before.style ?? {})) element.style.removeProperty(property);
      for (const [property, text] of Object.entries(value ?? {})) element.style.setProperty(property, String(text));
    } else if (PROPERTIES.includes(name)) {
      if (Reflect.get(element, name) !== value || element.tagName === "OPTION") Reflect.set(element, name, value ?? "");
    } else if (value === false || value === null || value === undefined) {
      element.removeAttribute(name);
    } else {
      element.setAttribute(name, value === true ? "" : String(value));
    }
  }
}

/** @param {Event} event */
function dispatch(event) {
  const listener = event.currentTarget && listeners.get(event.currentTarget)?.[`on${event.type}`];
  if (typeof listener === "function") listener(event);
}
