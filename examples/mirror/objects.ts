import { collection, defineObject } from "drumline/objects";

export const Cart = defineObject("cart", {
  initial: () => ({ customer: "" }),
  collections: { items: collection<{ count: number }>() },
  commands: {
    put({ state, collections }, customer: string, product: string, count: number) {
      state.customer = customer;
      if (count === 0) collections.items.delete(product);
      else collections.items.set(product, { count });
    },
    discard: ({ remove }) => remove(),
  },
});
