from walpost.django import Consumer

billing = Consumer(group="billing", topics=["orders"])
shipping = Consumer(group="shipping", topics=["orders"])


@billing.on("OrderPlaced", "OrderPaid")
@shipping.on("OrderPlaced", "OrderPaid")
def handle(event):
    if "error" in event.payload:
        raise ValueError(event.payload["error"])
