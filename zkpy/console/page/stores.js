// The three stores of keys, and how each one divides a path into names.
//
// A znode has data and children.  etcd and Consul have only keys: there, a folder is a prefix that
// ends with a slash, and the top folder is the empty prefix.

import { join, link } from "./dom.js";

export const znodes = {
  title: "ZooKeeper", view: "tree", api: "", noun: "znode", version: "version", root: "/",
  parent: (path) => path.slice(0, path.lastIndexOf("/")) || "/",
  name: (path) => path.slice(path.lastIndexOf("/") + 1),
  join,
  link: (path) => link(path),
  /** The path that the rest of an address names. */
  pathOf: (rest) => "/" + rest.split("/").filter(Boolean).join("/"),
  isFolder: () => false,
};

function keys(title, view, version) {
  const parent = (path) => path.slice(0, path.slice(0, -1).lastIndexOf("/") + 1);
  return {
    title, view, api: `${view}/`, noun: "key", version, root: "",
    parent,
    name: (path) => path.slice(parent(path).length),
    join: (above, name) => above + name,
    link: (path) => link(`/${path}`, view),
    pathOf: (rest) => rest,
    isFolder: (path) => path === "" || path.endsWith("/"),
  };
}

export const etcd = keys("etcd", "etcd", "revision");
export const consul = keys("Consul", "consul", "index");
export const STORES = [znodes, etcd, consul];

/** The paths from the top down to this one. */
export function lineage(store, path) {
  const found = [path];
  while (found[0] !== store.root) found.unshift(store.parent(found[0]));
  return found;
}
