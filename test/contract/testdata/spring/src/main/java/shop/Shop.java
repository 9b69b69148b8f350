package shop;

import jakarta.persistence.Entity;
import jakarta.persistence.GeneratedValue;
import jakarta.persistence.GenerationType;
import jakarta.persistence.Id;
import jakarta.persistence.Table;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.data.jpa.repository.JpaRepository;

/** The parts of a service that docs/spring.md leaves to its reader. It places as many orders as its argument says. */
@SpringBootApplication
public class Shop {
    public static void main(String[] args) {
        Orders orders = SpringApplication.run(Shop.class).getBean(Orders.class);
        for (int i = 0; i < Integer.parseInt(args[0]); i++) {
            orders.place(i);
        }
    }
}

@Entity
@Table(name = "orders")
class Order {
    @Id
    @GeneratedValue(strategy = GenerationType.IDENTITY)
    private Long id;
    private long amount;

    Order() {}

    Order(long amount) {
        this.amount = amount;
    }

    Long getId() {
        return id;
    }
}

@Entity
class Invoice {
    @Id
    @GeneratedValue(strategy = GenerationType.IDENTITY)
    private Long id;
    private String orderId;
    private long amount;

    Invoice() {}

    Invoice(String orderId, long amount) {
        this.orderId = orderId;
        this.amount = amount;
    }
}

interface OrderRepository extends JpaRepository<Order, Long> {}

interface InvoiceRepository extends JpaRepository<Invoice, Long> {}
