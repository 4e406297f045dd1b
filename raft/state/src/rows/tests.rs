//! Pins the order of tables, which is part of the stored format.

use alloc::vec::Vec;

use super::list::TableName;

/// With another order, a node would write other `seal` records than an earlier release does.
#[test]
fn tables_keep_the_order_in_which_writes_are_hashed() {
    let released = "b Z e k f c x d t n h j q m C N L P R S i g z p r a o s u l v I A M \
        B J K T V Q O D E F H G y U W X Y 0 1b 1k 1p 1a 2 3 4 5 6 w 7 8 9 + \
        =\x01\x00 =\x01\x01 =\x01\x02 >\x01 @ \
        &\x01\x00 &\x01\x01 &\x01\x02 &\x01\x03 &\x01\x04 % ! < #\x01\x00 #\x01\x01 #\x01\x02 \
        #\x01\x03 #\x01\x04 #\x01\x05 * ? $ ^ -\x01\x00 -\x01\x01 -\x01\x02 -\x01\x03 :\x01";
    let released = Vec::from_iter(released.split(' ').map(str::as_bytes));
    let declared = TableName::ALL.iter().map(|table| table.prefix());
    assert_eq!(Vec::from_iter(declared.take(released.len())), released);
}

#[test]
fn a_key_belongs_to_one_table_only() {
    for table in TableName::ALL {
        let prefix = table.prefix();
        let owners = TableName::ALL.iter().filter(|other| prefix.starts_with(other.prefix()));
        assert_eq!(owners.count(), 1, "{}", prefix.escape_ascii());
        assert!(prefix[0] < crate::DISK_ROWS, "rows that stay on disk must sort last");
    }
}
