//! Orders, the bookings that they cause, and the books that a reader keeps of these bookings.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};

const ACCOUNTS: u64 = 30;
/// The value of every record that a teller writes without the will to commit.
pub const VOID: &str = "void";

/// The partition and the offset of an order.
pub type OrderId = (i64, i64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Booking {
    pub order: OrderId,
    pub account: i64,
    pub amount: i64,
}

/// An order as text: the account that pays, the account that receives, and the amount.
pub fn order(random: u64) -> String {
    format!("{} {} {}", random % ACCOUNTS, (random >> 16) % ACCOUNTS, 1 + (random >> 32) % 1_000)
}

fn numbers(text: &str) -> Vec<i64> {
    text.split(' ').map_while(|word| word.parse().ok()).collect()
}

impl Booking {
    /// The debit and the credit.
    pub fn of_order(partition: i32, offset: i64, text: &str) -> Result<[Booking; 2]> {
        let [from, to, amount] = numbers(text)[..] else { bail!("{text:?} is no order") };
        let order = (partition.into(), offset);
        Ok([Booking { order, account: from, amount: -amount }, Booking { order, account: to, amount }])
    }

    pub fn text(&self) -> String {
        format!("{} {} {} {}", self.order.0, self.order.1, self.account, self.amount)
    }
}

#[derive(Debug, Default)]
pub struct Books {
    pub bookings: BTreeSet<Booking>,
    /// Orders whose sum is not 0. A reader sees one partition before the other, so an order stays here for a moment.
    pub unbalanced: BTreeMap<OrderId, i64>,
    /// Orders with a booking that came again.
    pub repeated: BTreeSet<OrderId>,
}

impl Books {
    pub fn enter(&mut self, text: &str) -> Result<()> {
        ensure!(text != VOID, "a reader got a record of an aborted transaction");
        let [partition, offset, account, amount] = numbers(text)[..] else { bail!("{text:?} is no booking") };
        let booking = Booking { order: (partition, offset), account, amount };
        if !self.bookings.insert(booking) {
            self.repeated.insert(booking.order);
            return Ok(());
        }
        let sum = self.unbalanced.remove(&booking.order).unwrap_or(0) + amount;
        if sum != 0 {
            self.unbalanced.insert(booking.order, sum);
        }
        Ok(())
    }

    pub fn ensure_nothing_twice(&self) -> Result<()> {
        ensure!(self.repeated.is_empty(), "booked twice: {:?}", self.repeated);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_books_show_half_a_transfer_a_repeated_booking_and_an_aborted_record() -> Result<()> {
        let [debit, credit] = Booking::of_order(1, 5, "3 4 70")?;
        let mut books = Books::default();
        books.enter(&debit.text())?;
        assert_eq!(books.unbalanced, BTreeMap::from([((1, 5), -70)]));
        books.enter(&credit.text())?;
        assert!(books.unbalanced.is_empty());
        books.ensure_nothing_twice()?;
        books.enter(&credit.text())?;
        assert!(books.ensure_nothing_twice().is_err() && books.enter(VOID).is_err());
        Ok(())
    }
}
